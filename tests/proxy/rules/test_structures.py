"""A statement that is classified by its structure gets what the rules would have said."""

import ast
import inspect
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.proxy.rules.carefulness import assert_as_careful
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules import classification, diagnostics, inspections, queries, traits
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.vocabulary import VOCABULARY
from wolfscale.proxy.sql import splitting, table_references
from wolfscale.proxy.sql.digest_text import digest_text

MODE = LexerMode()
MODES = st.builds(LexerMode, backslash_escapes=st.booleans(), ansi_quotes=st.booleans())

# Each § is a name, and each ¶ a condition.
FAMILIES = [
    "SELECT §.§ AS §, § FROM § § WHERE ¶",
    "select § from §.§ join § on ¶ left join §.§ § using (§) order by § limit 1;",
    "/* a */ SELECT §(§), COUNT(*) FROM §, § WHERE ¶ GROUP BY § -- b",
    "SELECT § FROM § WHERE ¶ UNION (SELECT §.* FROM §.§ WHERE ¶)",
    "SELECT CASE WHEN ¶ THEN 1 ¤ END, (SELECT § FROM §) FROM § FORCE INDEX (§)",
    "WITH § (§) AS (SELECT § FROM §) SELECT * FROM § WHERE ¶",
    "SELECT § FROM § WHERE ¶ FOR UPDATE",
    "SELECT § § FROM §",
    "SELECT §.§, @§, @@§",
    "SELECT § /*!, §(1) */ FROM §",
    "SELECT § FROM §; DROP USER §",
    "INSERT § INTO §.§ (§, §) VALUES (§(), 'a'), (1, 2) ON DUPLICATE KEY UPDATE § = §",
    "UPDATE § SET § = CASE ¤ END WHERE ¶",
    "DELETE FROM §.§ WHERE ¶ RETURNING §",
    "SAVEPOINT §",
    "ROLLBACK TO §",
    "ROLLBACK §",
]
TERMS = [
    *("§ = 1", "§.§ IS NOT NULL", "(§ = 1 AND § IS NULL)", "§ = 1 AND § <> -2", "§(§) LIKE 'a'", "NOT §"),
    *("§ IN (1, 2)", "(§ = 1 OR (§ > §))", "§ IN (SELECT § FROM §)", "§ BETWEEN 1 AND 2", "EXISTS (FROM §)"),
]
NAMES = ["a", "posts", "site_1_posts", "Site_22", "t_9f", "a$b", "n", "b"]
ODD_NAMES = [
    *("mysql", "SYS", "information_schema", "tables", "auto_increment", "processlist", "dual", "wolfscale"),
    *(
        "nextval",
        "currval",
        "lastval",
        "get_lock",
        "last_insert_id",
        "load_file",
        "found_rows",
        "sleep",
        "sum",
    ),
    *("warning_count", "wolfscale_id", "connection_id", "my_unique_checks", "sql_mode", "node", "ignore"),
    *("into", "for", "select", "join", "or", "end", "status", "Status", "qualify", "_utf8mb4", "x", "_"),
    *(
        "größe",
        "cro\xdf",
        "1a",
        "12",
        "1e1",
        "a-1",
        "a b",
        "a  b",
        "a.b",
        "a``b",
        'a""b',
        "a'b",
        "/**/",
        "?",
        "",
    ),
]


def assert_exact(classifier, sql, mode):
    """The relay's lookup and the task's classification are both that of the rules, with the lexer's text."""
    expected = classifier.classify_uncached(sql, mode)
    found = classifier.find(sql, mode, prepared=False)
    assert found in (None, expected), sql
    assert_as_careful(classifier.classify(sql, mode, parses=False), expected, sql, mode)
    assert classifier.classify(sql, mode) == expected, sql
    if found is not None:
        assert found.digest == digest_text(tokenize(sql.decode("latin-1"), mode)), sql
    return found


def member(family, quotes, random):
    """Return one statement of a family: its names and the number of its terms are random."""
    sql = re.sub(
        r"\[(.*?)\]", lambda run: "".join(random.choices(run[1].split("|"), k=random.randint(3, 9))), family
    )
    odd = random.choice([0, 0, 1, 2]) / sql.count("§")
    is_quoted = iter(quotes * sql.count("§"))

    def name(_):
        quote = next(is_quoted)
        return quote + random.choice(ODD_NAMES if random.random() < odd else NAMES) + quote

    return re.sub("§", name, sql).encode("latin-1")


@pytest.mark.parametrize("family", FAMILIES, ids=range(len(FAMILIES)))
@settings(max_examples=settings().max_examples // 5)
@given(
    st.lists(st.sampled_from(TERMS), min_size=1, max_size=2),
    st.sampled_from([[""], ["`"], ['"'], ["", "`"]]),
    st.sampled_from(["OR", "AND"]),
    MODES,
    st.randoms(use_true_random=True),
)
def test_exchanged_names_and_repeated_terms_are_classified_as_by_the_rules(
    family, terms, quotes, operator, mode, random
):
    family = family.replace("¶", terms[0] + "[" + "|".join(f" {operator} {term}" for term in terms) + "]")
    family = family.replace("¤", "[" + "|".join(f" WHEN {term} THEN §" for term in terms) + "]")
    classifier = Classifier(node_account="node")
    for _ in range(8):
        assert_exact(classifier, member(family, quotes, random), mode)


_PIECES = "§ § § `§` . , ( ) = ? * - / ; OR OR AND WHEN THEN CASE END FROM JOIN ON AS NOT IN SELECT /**/ NULL"


@given(
    st.sampled_from(["SELECT ", "SELECT § FROM ", "SELECT § FROM § WHERE § ", "UPDATE § SET § = "]),
    st.lists(st.sampled_from([*_PIECES.split(), *" " * 20, "\n"]), max_size=12).map("".join),
    st.randoms(use_true_random=True),
)
def test_any_words_are_classified_as_by_the_rules(start, rest, random):
    classifier = Classifier()
    for _ in range(6):
        assert_exact(classifier, member(start + rest + " §", [""], random), MODE)


@pytest.mark.parametrize(
    ("sql", "schema", "table"),
    [
        ("SELECT {0}.id FROM {0} WHERE id = 1", "", "{0}"),
        ("SELECT `{0}`.`id` AS `{0}.id` FROM `{0}` `t`", "", "{0}"),
        ("SELECT id FROM {0}.posts", "{0}", "posts"),
        ('SELECT id FROM "tenant-{0}"."User"', "tenant-{0}", "User"),
        ("SELECT a = 1 OR a = 2 OR a = 3 OR a = 4 OR a = 5, b FROM {0} c", "", "{0}"),
    ],
)
def test_another_tenant_hits_with_its_own_table(sql, schema, table):
    classifier, mode = Classifier(), LexerMode(ansi_quotes=True)
    classifier.classify(sql.format("site_1_posts").encode(), mode)
    for tenant in ("site_2_posts", "acme", "ACME"):
        found = assert_exact(classifier, sql.format(tenant).encode(), mode)
        assert found.reads == {TableName(schema.format(tenant), table.format(tenant))}


@pytest.mark.parametrize(
    ("start", "term", "end"),
    [
        ("SELECT a FROM t WHERE a = 1", " OR (id = 1 AND n{} IS NULL)", ""),
        ("SELECT a FROM t WHERE a = 1", "\n  or id = 1 and LOWER(t.n{}) like 'a'", " FOR UPDATE"),
        ("SELECT a FROM t WHERE a = 1", " AND n{} < 5 AND b BETWEEN 1 AND 2 AND c IN (1, 2)", ""),
        ("UPDATE t SET n = CASE", " WHEN (`id` = 1) THEN {}", " END"),
    ],
)
def test_any_number_of_terms_hits(start, term, end):
    classifier = Classifier()
    for count in (3, 4, 100):
        sql = start + "".join(term.format(number) for number in range(count)) + end
        assert (assert_exact(classifier, sql.encode(), MODE) is None) == (count == 3)


@pytest.mark.parametrize(
    ("term", "most"), [(" OR a IS NOT NULL", 199), (" OR a != 1", 500), (" OR (a = 1 AND b = 2)", 399)]
)
@pytest.mark.parametrize("order", [1, -1])
def test_repeated_terms_count_towards_the_limits_of_a_read(term, most, order):
    classifier = Classifier()
    for count in (3, most, most + 1)[::order]:
        sql = f"SELECT a FROM t WHERE a{term * count}".encode()
        assert_exact(classifier, sql, MODE)
        assert (classifier.classify(sql, MODE).reads is None) == (count > most)


def test_list_that_a_digest_has_lost_counts_towards_the_limits_of_a_read():
    classifier = Classifier()
    for table, count in (("a", 100), ("b", 2100)):
        assert_exact(classifier, f"SELECT x FROM {table} WHERE y IN ({'1,' * count}1)".encode(), MODE)


@pytest.mark.parametrize(
    ("sql", "first", "second"),
    [
        ("SELECT a FROM information_schema.{}", "schemata", "innodb_trx"),
        ("SELECT a FROM information_schema.{}", "innodb_trx", "schemata"),
        ("SELECT `a``b`, `c``d` u FROM {}", "u", "v"),
        ("SELECT a FROM `{}`", "a b", "ab"),
    ],
)
def test_name_that_the_rules_read_is_not_exchanged(sql, first, second):
    classifier = Classifier()
    for name in (first, second):
        assert_exact(classifier, sql.format(name).encode(), MODE)


def test_call_that_the_task_rewrites_is_not_taken_for_another():
    classifier = Classifier()
    classifier.classify(b"INSERT INTO t VALUES (f())", MODE)
    assert classifier.find(b"INSERT INTO t VALUES (g())", MODE, prepared=False) is not None
    for name in (b"wolfscale_id", b"CONNECTION_ID", b"processlist", b"found_rows"):
        assert classifier.find(b"INSERT INTO t VALUES (%b())" % name, MODE, prepared=False) is None


def test_vocabulary_has_every_word_that_the_rules_look_for():
    words = set()
    for module in (classification, diagnostics, inspections, queries, traits, splitting, table_references):
        nodes = ast.walk(ast.parse(inspect.getsource(module)))
        texts = {
            node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)
        }
        words |= {text for text in texts if re.fullmatch(r"[A-Z][A-Z0-9_]*", text)}
    assert "CURRVAL" in words
    assert words - VOCABULARY == set()

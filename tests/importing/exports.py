"""Dumps are generated in the manner of each tool, and saved as people save them."""

from dataclasses import dataclass

_SAVE = "/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;\n"
_RESTORE = "/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;\n"
_UNIQUE = "/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;\n"
_SANDBOX = "/*M!999999\\- enable the sandbox mode */ \n"
_PHPMYADMIN = "-- phpMyAdmin SQL Dump\n-- version 5.2.1\n--\n\n"
MARKED = {
    "mariadb-dump": (
        f"{_SANDBOX}-- MariaDB dump 10.19\n/*!40111 SET @OLD_SQL_NOTES=@@SQL_NOTES */;\n",
        "/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;\n",
    ),
    "mariadb-dump --skip-comments": (_UNIQUE, "/*!40014 SET UNIQUE_CHECKS=@OLD_UNIQUE_CHECKS */;\n"),
    "Workbench": ("DO 0;\n-- MySQL dump 10.13\n", "-- Dump completed"),
    "phpMyAdmin": (f"{_PHPMYADMIN}START TRANSACTION;\n{_SAVE}", f"COMMIT;\n{_RESTORE}"),
    "phpMyAdmin as text": (f"{_PHPMYADMIN}START TRANSACTION;\n", "COMMIT;\n"),
    "phpMyAdmin without checks": (f"{_PHPMYADMIN}SET FOREIGN_KEY_CHECKS=0;\n", "SET FOREIGN_KEY_CHECKS=1;"),
    "HeidiSQL": (f"-- -----\n-- HeidiSQL Versión:    12.8\n-- -----\n{_SAVE}", _RESTORE),
    "Adminer": ("-- Adminer 5.1.0 MariaDB 10.11 dump\n\n", "\n-- 2026-05-05 10:00:00"),
    "Sequel Ace": (f"# *****\n# Sequel Ace SQL dump\n{_SAVE}", _RESTORE),
}
"""Each of these writers has an opening, and an end of which nothing but white space may be missing."""
UNMARKED = {
    "mariadb-dump --compact": (f"{_SANDBOX}DO 0;\n", ""),
    "phpMyAdmin without options": (_PHPMYADMIN, ""),
    "Navicat": ("/*\n Navicat's transfer; a date\n*/\nSET FOREIGN_KEY_CHECKS = 0;\n", ""),
    "a script": ("", ""),
}
_LETTERS = {
    "utf8mb4": ("utf-8", "é表😀"),
    "latin1": ("cp1252", "éÿ€"),
    "cp1251": ("cp1251", "яЖ"),
    "euckr": ("euc_kr", "한글"),
    # The second byte of each of these letters is a backslash or a backtick.
    "sjis": ("shift_jis", "表ソチ"),
    "cp932": ("cp932", "能十"),
    "gbk": ("gbk", "淺乣"),
    "big5": ("big5", "功許亡"),
}
_SYNTAX = (
    *"';\"`\\# \t\n",
    ";;",
    "$$",
    "//",
    "-- ",
    "/*",
    "*/",
    "\\g",
    "\nDELIMITER |\n",
    "\n-- Dump completed\n",
)
_COMMENTS = (
    "",
    "",
    "\n",
    "-- it's; \"\n",
    "--\n",
    "# `x;\n",
    "/* ';\n-- */\n",
    "/* a */ /**/\n",
    "/*/ */ \n",
)


@dataclass(frozen=True, kw_only=True)
class Export:
    data: bytes
    character_set: str
    is_named: bool


def generated(chance, database):
    """A dump of a table, and of programs with its values in their bodies."""
    opening, end = chance.choice([*MARKED.values(), *UNMARKED.values()])
    character_set = chance.choice(["utf8mb4", *_LETTERS])
    codec, letters = _LETTERS[character_set]
    mode = chance.choice(["", "", "NO_BACKSLASH_ESCAPES", "ANSI_QUOTES"])

    def text():
        return "".join(chance.choices([*_SYNTAX, *letters * 3, *"abc"], k=chance.randrange(9)))

    def value():
        quote = "'" if mode == "ANSI_QUOTES" else chance.choice("'\"")
        if mode == "NO_BACKSLASH_ESCAPES":
            return quote + text().replace(quote, quote * 2) + quote
        return (
            quote + text().replace("\\", "\\\\").replace(quote, chance.choice(["\\", quote]) + quote) + quote
        )

    def comment():
        return chance.choice([*_COMMENTS, f"-- {letters}\n", "--x\n"])

    name = '"t;\\"' if mode == "ANSI_QUOTES" else f"`t'{chance.choice(letters[:2])};\\`"
    is_named = chance.random() < 0.7
    lines = [
        opening,
        f"/*!40101 SET NAMES {character_set} */;\n" * is_named,
        chance.choice([f"USE `{database}`;\n", f"use {database}\n", f"use {database};\n"]),
        f"SET sql_mode = '{mode}';{chance.choice(['', ' ', ';'])}\n",
        f"CREATE TABLE {name} (n INT, {chance.choice(_COMMENTS)} v TEXT) CHARSET utf8mb4;\n",
    ]
    for n in range(chance.randint(1, 8)):
        lines.append(comment())
        if chance.random() < 0.6:
            rows = ",\n".join(f"({n}--1/1, {value()})" for _ in range(chance.randint(1, 4)))
            before, after = chance.choice([(f"DO {chance.choice(_COMMENTS)} 0;", ""), ("/*!40000", "*/")])
            ending = chance.choice([";\n", "; ", " ; -- it's done\n", "\\g\n"])
            lines.append(f"{before} INSERT INTO {name} VALUES {rows}{after}{ending}DO 0;\n")
            continue
        delimiter = chance.choice([";;", "$$", "//", "|", "GO_ON"])
        body = f"BEGIN\n  SET @a = {value()};\n  INSERT INTO {name} VALUES ({n}, {value()});\nEND"
        lines += [
            f"{chance.choice(['DELIMITER ', 'delimiter  '])}{delimiter}{chance.choice(['', ' '])}\n",
            f"{comment()}CREATE PROCEDURE p{n}() {body}{chance.choice(['', ' ', '\n'])}{delimiter}\n",
            f"CALL p{n}(); CALL p{n}(){delimiter}\n{comment()}DELIMITER ;\n",
        ]
    lines += [
        f"CREATE ALGORITHM=MERGE VIEW v AS SELECT {value()} AS a;\n",
        end,
        chance.choice(["", "\nDO 1;"]),
    ]
    whole = "".join(lines).replace("\n", chance.choice(["\n", "\r\n"]))
    mark = b"\xef\xbb\xbf" * (codec == "utf-8" and chance.random() < 0.5)
    return Export(data=mark + whole.encode(codec, "replace"), character_set=character_set, is_named=is_named)

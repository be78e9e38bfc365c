"""This list has the kinds of statements that the migrations of Django and Rails send to MariaDB.

Each migration has its statements up and down, and depends on no other. None gets in the way of an application
that inserts `token` and `customer_id` into `orders`.
"""

SHOP = (
    "DROP DATABASE IF EXISTS shop",
    "CREATE DATABASE shop CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci",
    "USE shop",
    "CREATE TABLE customers (id bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, name varchar(30) NOT NULL, "
    "email varchar(60))",
    "INSERT INTO customers SELECT seq, CONCAT('name ', seq), CONCAT(seq, '@example.org') FROM seq_1_to_50",
    "CREATE TABLE orders (id bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, token integer NOT NULL, "
    "customer_id bigint NOT NULL, seller_id bigint, carrier_id bigint, quantity integer NOT NULL DEFAULT 1, "
    "note varchar(20), remark varchar(20) DEFAULT 'none', state varchar(10) DEFAULT 'new', "
    "weight integer DEFAULT 0, KEY by_weight (weight), KEY by_customer (customer_id))",
    "INSERT INTO orders (token, customer_id) SELECT -CAST(seq AS SIGNED), 1 + seq % 50 FROM seq_1_to_3000",
    "CREATE TABLE coupons (code integer NOT NULL PRIMARY KEY, label varchar(20)) "
    "SELECT seq AS code, 'coupon' AS label FROM seq_1_to_200",
    "CREATE TABLE notes (id integer NOT NULL PRIMARY KEY, body longtext) "
    "SELECT seq AS id, 'some words' AS body FROM seq_1_to_200",
    "CREATE TABLE drafts (id integer NOT NULL PRIMARY KEY) SELECT seq AS id FROM seq_1_to_20",
)


def _orders(up, down):
    return tuple([f"ALTER TABLE `orders` {change}" for change in changes] for changes in (up, down))


MIGRATIONS = {
    "create a table with a foreign key": (
        [
            "CREATE TABLE `tags` (`id` bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, "
            "`customer_id` bigint NOT NULL, `created_at` datetime(6) NOT NULL, "
            "INDEX `index_tags_on_customer_id` (`customer_id`), CONSTRAINT "
            "`fk_rails_1` FOREIGN KEY (`customer_id`) REFERENCES `customers` (`id`) ON DELETE CASCADE)",
            "REPLACE INTO `tags` SELECT `id`, `id`, NOW(6) FROM `customers`",
        ],
        ["DROP TABLE `tags` CASCADE"],
    ),
    "create a join table": (
        ["CREATE TABLE `customers_notes` (`customer_id` bigint NOT NULL, `note_id` bigint NOT NULL)"],
        ["DROP TABLE `customers_notes`"],
    ),
    "rename a table": (["RENAME TABLE `drafts` TO `sketches`"], ["RENAME TABLE `sketches` TO `drafts`"]),
    "comment a table": _orders(["COMMENT 'what was sold'"], ["COMMENT ''"]),
    "add a column": _orders(["ADD COLUMN `paid` bool DEFAULT 0 NOT NULL"], ["DROP COLUMN `paid`"]),
    "add timestamps": _orders(
        ["ADD `created_at` datetime(6) DEFAULT CURRENT_TIMESTAMP(6) NOT NULL, ADD `updated_at` datetime(6)"],
        ["DROP COLUMN `created_at`, DROP COLUMN `updated_at`"],
    ),
    "add a timestamp in another time zone": (
        ["SET STATEMENT time_zone='+11:00' FOR ALTER TABLE `notes` ADD `at` timestamp DEFAULT '2020-01-01'"],
        ["ALTER TABLE `notes` DROP COLUMN `at`"],
    ),
    "add a column with a default that is dropped": (
        [
            "ALTER TABLE `customers` ADD COLUMN `level` integer DEFAULT 3 NOT NULL",
            "ALTER TABLE `customers` ALTER COLUMN `level` DROP DEFAULT",
        ],
        ["ALTER TABLE `customers` DROP COLUMN `level`"],
    ),
    "add a JSON column": _orders(
        ["ADD COLUMN `extra` json NULL CHECK (JSON_VALID(`extra`))"], ["DROP COLUMN `extra`"]
    ),
    "add a generated column": _orders(
        ["ADD COLUMN `twice` bigint GENERATED ALWAYS AS (`token` * 2) STORED"], ["DROP COLUMN `twice`"]
    ),
    "add a column with a random default": (
        ["ALTER TABLE `customers` ADD `uuid` char(36) DEFAULT (UUID()) NOT NULL"],
        ["ALTER TABLE `customers` DROP COLUMN `uuid`"],
    ),
    "rename a column": _orders(
        ["RENAME COLUMN `note` TO `memo`"], ["CHANGE `memo` `note` varchar(20) DEFAULT NULL"]
    ),
    "change a type": _orders(
        ["MODIFY `quantity` bigint NOT NULL DEFAULT 1"], ["MODIFY `quantity` integer NOT NULL DEFAULT 1"]
    ),
    "forbid NULL, after a data migration": (
        [
            "UPDATE `orders` SET `remark` = CONCAT('r', `id` % 7) WHERE `id` % 3 = 0",
            "ALTER TABLE `orders` MODIFY `remark` varchar(200) NOT NULL DEFAULT 'none' COMMENT 'free text'",
        ],
        ["ALTER TABLE `orders` MODIFY `remark` varchar(20) NULL DEFAULT 'none'"],
    ),
    "change a default": _orders(
        ["ALTER COLUMN `state` SET DEFAULT 'open'"], ["ALTER COLUMN `state` SET DEFAULT 'new'"]
    ),
    "change a collation": (
        ["ALTER TABLE `customers` MODIFY `name` varchar(30) COLLATE `utf8mb4_bin` NOT NULL"],
        ["ALTER TABLE `customers` MODIFY `name` varchar(30) NOT NULL"],
    ),
    "change the primary key": (
        ["ALTER TABLE `coupons` DROP PRIMARY KEY, ADD `id` bigint NOT NULL AUTO_INCREMENT PRIMARY KEY"],
        ["ALTER TABLE `coupons` DROP COLUMN `id`", "ALTER TABLE `coupons` ADD PRIMARY KEY (`code`)"],
    ),
    "add an index": (
        ["CREATE INDEX `orders_token` ON `orders` (`token` DESC, `state`(4))"],
        ["DROP INDEX `orders_token` ON `orders`"],
    ),
    "add a full-text index": (
        ["CREATE FULLTEXT INDEX `notes_body` ON `notes` (`body`)"],
        ["DROP INDEX `notes_body` ON `notes`"],
    ),
    "rename an index": _orders(
        ["RENAME INDEX `by_weight` TO `orders_weight`"], ["RENAME INDEX `orders_weight` TO `by_weight`"]
    ),
    "add a unique constraint": (
        ["ALTER TABLE `customers` ADD CONSTRAINT `customers_email_uniq` UNIQUE (`email`)"],
        ["ALTER TABLE `customers` DROP INDEX `customers_email_uniq`"],
    ),
    "add a check constraint": _orders(
        ["ADD CONSTRAINT `positive` CHECK (`customer_id` > 0)"], ["DROP CONSTRAINT IF EXISTS `positive`"]
    ),
    **{
        f"add a foreign key to {column}": _orders(
            [f"ADD CONSTRAINT `fk_{column}` FOREIGN KEY (`{column}`) REFERENCES `customers` (`id`){action}"],
            [f"DROP FOREIGN KEY `fk_{column}`"],
        )
        for column, action in (
            ("customer_id", ""),
            ("seller_id", " ON DELETE SET NULL"),
            ("carrier_id", " ON DELETE CASCADE ON UPDATE CASCADE"),
        )
    },
    "add a column with its foreign key": _orders(
        [
            "ADD COLUMN `buyer_id` bigint NULL, "
            "ADD CONSTRAINT `fk_buyer_id` FOREIGN KEY (`buyer_id`) REFERENCES `customers`(`id`)"
        ],
        ["DROP FOREIGN KEY `fk_buyer_id`", "DROP COLUMN `buyer_id`"],
    ),
    "create a view": (
        ["CREATE SQL SECURITY INVOKER VIEW `named` AS SELECT `id`, `email` FROM `customers`"],
        ["DROP VIEW `named`"],
    ),
}

LARGE = (
    "DROP DATABASE IF EXISTS history",
    "CREATE DATABASE history CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci",
    "USE history",
    "CREATE TABLE users (id integer PRIMARY KEY) SELECT 1 AS id",
    "CREATE TABLE visits (id integer PRIMARY KEY, user_id integer NOT NULL, KEY by_user (user_id), "
    "digest char(64) AS (SHA2(REPEAT(id, 100000), 256)) STORED)",
    "INSERT INTO visits (id, user_id) SELECT seq, 1 FROM seq_1000_to_1399",
)
"""A copy of `visits` computes each digest anew, which stands in for the rows of a large table."""
LONG_MIGRATIONS = (
    (
        "ALTER TABLE `visits` ADD CONSTRAINT `fk_user` FOREIGN KEY (`user_id`) REFERENCES `users` (`id`)",
        "ALTER TABLE `visits` DROP FOREIGN KEY `fk_user`",
    ),
    (
        "ALTER TABLE `visits` ADD `twice` bigint AS (`id` * 2) STORED",
        "ALTER TABLE `visits` DROP COLUMN `twice`",
    ),
)
"""Each of these is reverted at once."""

"""These migrations have the form that Django and Rails emit. Each begins in an empty database.

Every statement changes a definition or a row, so that the contents show whether it has run. All ids are
explicit, since a crash may leave a gap in AUTO_INCREMENT values.
"""


def _django_record(number: int, name: str) -> str:
    return (
        "INSERT INTO `django_migrations` (`id`, `app`, `name`, `applied`) "
        f"VALUES ({number}, 'shop', '{number:04}_{name}', '2024-05-{number:02} 09:30:00.250000')"
    )


def _rails_record(number: int) -> str:
    return f"INSERT INTO `schema_migrations` (`version`) VALUES ('202405{number:02}093000')"


_DJANGO_START = (
    "CREATE TABLE `django_migrations` (`id` bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, "
    "`app` varchar(255) NOT NULL, `name` varchar(255) NOT NULL, `applied` datetime(6) NOT NULL)",
    "CREATE TABLE `shop_customer` (`id` bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, "
    "`name` varchar(40) NOT NULL, `points` integer NOT NULL)",
    "CREATE TABLE `shop_order` (`id` bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, "
    "`total` integer NOT NULL, `customer_id` bigint NOT NULL)",
    "INSERT INTO `shop_customer` SELECT seq, CONCAT('customer ', seq), seq * 3 FROM seq_1_to_20",
    "INSERT INTO `shop_order` SELECT seq, seq * 7, 1 + seq MOD 20 FROM seq_1_to_200",
)
_RAILS_START = ("CREATE TABLE `schema_migrations` (`version` varchar(255) NOT NULL PRIMARY KEY)",)

_DJANGO = (
    *_DJANGO_START,
    "ALTER TABLE `shop_order` ADD CONSTRAINT `shop_order_customer_id_fk` "
    "FOREIGN KEY (`customer_id`) REFERENCES `shop_customer` (`id`)",
    _django_record(1, "initial"),
    # If the DROP runs again after the RENAME, it takes the new column.
    "ALTER TABLE `shop_order` ADD COLUMN `cents` bigint DEFAULT 0 NOT NULL",
    "ALTER TABLE `shop_order` ALTER COLUMN `cents` DROP DEFAULT",
    "UPDATE `shop_order` SET `cents` = `cents` + `total` * 100",
    "ALTER TABLE `shop_order` DROP COLUMN `total`",
    "ALTER TABLE `shop_order` RENAME COLUMN `cents` TO `total`",
    _django_record(2, "total_in_cents"),
    # The child and the parent are copied, and the parent is rebuilt in place.
    "ALTER TABLE `shop_order` MODIFY `total` numeric(12, 2) NOT NULL",
    "ALTER TABLE `shop_customer` MODIFY `points` bigint NOT NULL",
    "ALTER TABLE `shop_customer` MODIFY `name` varchar(40) NULL",
    "CREATE INDEX `shop_order_total_idx` ON `shop_order` (`total`)",
    "ALTER TABLE `shop_customer` ADD CONSTRAINT `shop_customer_name_uniq` UNIQUE (`name`)",
    _django_record(3, "types_and_indexes"),
    "RENAME TABLE `shop_customer` TO `shop_client`",
    "INSERT INTO `shop_order` (`id`, `total`, `customer_id`) VALUES (201, 9.5, 20)",
    "DROP INDEX `shop_order_total_idx` ON `shop_order`",
    "ALTER TABLE `shop_order` DROP FOREIGN KEY `shop_order_customer_id_fk`",
    "DROP TABLE `shop_client` CASCADE",
    _django_record(4, "delete_client"),
)

_RAILS = (
    *_RAILS_START,
    "CREATE TABLE `users` (`id` bigint NOT NULL AUTO_INCREMENT PRIMARY KEY, `email` varchar(255), "
    "`posts_count` int DEFAULT 0 NOT NULL)",
    "CREATE TABLE `posts` (`id` bigint NOT NULL AUTO_INCREMENT PRIMARY KEY, `title` varchar(255), "
    "`user_id` bigint NOT NULL, INDEX `index_posts_on_user_id` (`user_id`), "
    "CONSTRAINT `fk_rails_1f0c` FOREIGN KEY (`user_id`) REFERENCES `users` (`id`) ON DELETE CASCADE)",
    "CREATE TRIGGER `count_posts` AFTER INSERT ON `posts` FOR EACH ROW "
    "UPDATE `users` SET `posts_count` = `posts_count` + 1 WHERE `id` = NEW.`user_id`",
    "INSERT INTO `users` SELECT seq, CONCAT(seq, '@example.com'), 0 FROM seq_1_to_20",
    "INSERT INTO `posts` SELECT seq, CONCAT('post ', seq), 1 + seq MOD 20 FROM seq_1_to_200",
    _rails_record(1),
    "ALTER TABLE `users` ADD `admin` tinyint(1) DEFAULT FALSE NOT NULL",
    "ALTER TABLE `posts` CHANGE `title` `title` text DEFAULT NULL",
    "CREATE TRIGGER `trim_title` BEFORE INSERT ON `posts` FOR EACH ROW SET NEW.`title` = TRIM(NEW.`title`)",
    "RENAME TABLE `posts` TO `articles`",
    "ALTER TABLE `articles` RENAME INDEX `index_posts_on_user_id` TO `index_articles_on_user_id`",
    _rails_record(2),
    "CREATE VIEW `authors` AS SELECT `id`, `email` FROM `users`",
    "CREATE OR REPLACE VIEW `authors` AS SELECT `id`, `posts_count` FROM `users` WHERE `posts_count` > 0",
    "CREATE PROCEDURE `publish`(number bigint) INSERT INTO `articles` VALUES (number, ' news ', 2)",
    "CALL `publish`(201)",
    # Each member runs the cascade itself, so this shows whether its foreign key works.
    "DELETE FROM `users` WHERE `id` = 1",
    "DROP TRIGGER `count_posts`",
    "DROP PROCEDURE `publish`",
    "DROP VIEW `authors`",
    "DROP TABLE `articles`",
    _rails_record(3),
)

# Most of these succeed a second time, and several leave all definitions as they were.
_SWAPS = (
    *_RAILS_START,
    "CREATE TABLE `prices` (`id` bigint NOT NULL PRIMARY KEY, `net` int, `gross` int)",
    "INSERT INTO `prices` SELECT seq, seq * 10, seq * 12 FROM seq_1_to_200",
    "CREATE TABLE `next_prices` LIKE `prices`",
    "INSERT INTO `next_prices` SELECT `id`, `net` + 1, `gross` + 1 FROM `prices`",
    "RENAME TABLE `prices` TO `old_prices`, `next_prices` TO `prices`, `old_prices` TO `next_prices`",
    _rails_record(4),
    "ALTER TABLE `prices` RENAME COLUMN `net` TO `gross`, RENAME COLUMN `gross` TO `net`",
    "ALTER TABLE `prices` CHANGE `net` `gross` int AFTER `id`, CHANGE `gross` `net` int",
    "ALTER TABLE `prices` ADD INDEX (`net`)",
    "CREATE TABLE `saved_prices` (PRIMARY KEY (`id`)) AS SELECT * FROM `next_prices`",
    "TRUNCATE TABLE `next_prices`",
    "INSERT INTO `next_prices` VALUES (1, 5, 6)",
    "DROP TABLE IF EXISTS `prices`",
    "ALTER TABLE `saved_prices` RENAME TO `prices`",
    _rails_record(5),
)

_PARTITIONS = (
    *_RAILS_START,
    "CREATE TABLE `events` (`id` bigint NOT NULL PRIMARY KEY, `kind` int) PARTITION BY RANGE (`id`) "
    "(PARTITION p1 VALUES LESS THAN (100), PARTITION p2 VALUES LESS THAN (200))",
    "INSERT INTO `events` SELECT seq, seq MOD 7 FROM seq_1_to_199",
    "ALTER TABLE `events` ADD `source` int DEFAULT 3",
    "ALTER TABLE `events` CHANGE `kind` `kind` bigint DEFAULT NULL",
    "CREATE INDEX `index_events_on_kind` ON `events` (`kind`)",
    _rails_record(6),
    "ALTER TABLE `events` ADD PARTITION (PARTITION p4 VALUES LESS THAN (400))",
    "INSERT INTO `events` SELECT seq, seq MOD 5, 4 FROM seq_250_to_350",
    "ALTER TABLE `events` REORGANIZE PARTITION p4 INTO "
    "(PARTITION p3 VALUES LESS THAN (300), PARTITION p4 VALUES LESS THAN (400))",
    "CREATE TABLE `old_events` (`id` bigint NOT NULL PRIMARY KEY, `kind` bigint, `source` int DEFAULT 3, "
    "INDEX `index_events_on_kind` (`kind`))",
    "ALTER TABLE `events` EXCHANGE PARTITION p1 WITH TABLE `old_events`",
    _rails_record(7),
    "ALTER TABLE `events` DROP PARTITION p2",
    "RENAME TABLE `events` TO `audit_events`",
    _rails_record(8),
)

MIGRATIONS = {"django": _DJANGO, "rails": _RAILS, "swaps": _SWAPS, "partitions": _PARTITIONS}

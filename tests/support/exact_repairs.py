"""Definitions that a copy gets wrong unless it goes by what the server stores."""

AWKWARD = (
    "id INT NOT NULL DEFAULT 9, b BIT(3), vote ENUM('👍', '👎') COLLATE utf8mb4_bin DEFAULT '👎', "
    "icon VARCHAR(4) DEFAULT '📁', rate FLOAT DEFAULT 1.2345678, raw BINARY(2) DEFAULT X'FF80', "
    "at TIMESTAMP NULL DEFAULT '2020-01-01 12:00:00'"
)
GENERATED = f"{AWKWARD}, local DATETIME AS (at) STORED, v INT AS (id + 1)"
TABLES = {
    "parent": f"({GENERATED}, PRIMARY KEY (id), KEY (local), KEY (v))",
    "o'd`d.é": f"({AWKWARD}, s SET('🐺', '🐑') CHARSET utf16 COLLATE utf16_bin DEFAULT '🐑') COMMENT 'é'",
    "child": f"({AWKWARD}, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE)",
    "parted": f"({GENERATED}) PARTITION BY LIST COLUMNS (icon) "
    "(PARTITION a VALUES IN ('📁'), PARTITION b DEFAULT)",
    "searched": f"({GENERATED}, t TEXT DEFAULT 'wolf 🐺', u BLOB UNIQUE, j JSON, FULLTEXT (t))",
    "history": f"({GENERATED}) WITH SYSTEM VERSIONING",
    "con": f"({GENERATED}, KEY (vote, icon)) ENGINE=MyISAM",
    "aria": f"({GENERATED}, KEY (vote, icon)) ENGINE=Aria",
    "memory": f"({AWKWARD}, n INT AUTO_INCREMENT PRIMARY KEY) ENGINE=MEMORY",
}
BODY = "SET NEW.icon = CONCAT(NEW.icon, IF(_binary'x' = 'X', '-', '🎉'))"

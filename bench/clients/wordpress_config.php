<?php
// This is wp-config.php for `bench.sites`. The web server's environment names the database server.
define('DB_NAME', 'wordpress');
define('DB_HOST', getenv('BENCH_HOST') . ':' . getenv('BENCH_PORT'));
define('DB_USER', getenv('BENCH_USER'));
define('DB_PASSWORD', getenv('BENCH_PASSWORD'));
define('DB_CHARSET', 'utf8mb4');
define('WP_HOME', getenv('BENCH_URL'));
define('WP_SITEURL', WP_HOME);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';

require_once ABSPATH . 'wp-includes/plugin.php';
add_filter('pre_http_request', fn() => new WP_Error('blocked', 'The benchmark makes no requests.'));
add_filter('pre_wp_mail', fn() => true);
// One client writes all comments, faster than WordPress allows.
add_filter('wp_is_comment_flood', fn() => false, 100);

require_once ABSPATH . 'wp-settings.php';

<?php
// This script installs WordPress from the working directory and writes its posts; `bench.sites` runs it.
define('WP_INSTALLING', true);
require 'wp-load.php';
require 'wp-admin/includes/upgrade.php';

wp_install('Benchmark', 'admin', 'admin@example.com', false, '', getenv('BENCH_PASSWORD'));
update_option('moderation_notify', 0);
update_option('comments_notify', 0);
for ($number = 1; $number <= 30; $number++) {
    wp_insert_post([
        'import_id' => 100 + $number,
        'post_date' => date('Y-m-d H:i:s', time() - 3600 + $number),
        'post_title' => "Post $number",
        'post_content' => str_repeat("<p>Wolves hunt in packs of $number.</p>", 20),
        'post_status' => 'publish',
        'post_author' => 1,
        'tags_input' => ['tag' . $number % 5],
    ]);
}

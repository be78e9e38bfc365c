# shellcheck shell=bash
# Gives MariaDB's AppArmor profile the node's directories, from the variables of setup.sh. The profile of Debian
# unstable confines every /usr/sbin/mariadbd, and includes local/mariadbd for what a site adds. That file is the
# administrator's, so it gets only one line, which includes a file of ours. The package's postrm removes both.

apparmor_dir=${APPARMOR_DIR:-/etc/apparmor.d}
apparmor_include='include if exists <local/mariadbd-wolfscale>'

# Prints a path for use between quotes in a rule, where these characters would be patterns or variables (apparmor.d(5)).
apparmor_path() { realpath -m "$1" | sed 's/[][\\"*?{}^@,]/\\&/g'; }

write_apparmor_rules() {
  echo "# WolfScale's set-up writes this file anew: put rules of your own into local/mariadbd."
  if [ "$mode" = managed ]; then
    local directory
    directory=$(apparmor_path "$data_dir")
    cat <<RULES
# The data, a clone or a restore beside it, the socket, error logs and temporary tables are all in subdirectories.
# The node's own files at the top, such as the cluster's secret, stay out of reach.
"$directory/*/" rw,
"$directory/*/**" rwk,
# A node that runs as root has the socket here if its path would be too long.
/run/wolfscale-0-*/* rwk,
RULES
  fi
  cat <<'RULES'
# A drill, a restore of tables and an import of a dump run a server in such a directory, below any --directory; so
# does a restore for an external server. The profile's rule for /tmp omits the files that root has written there.
/{,**/}wolfscale-{drill,restore}-*/{,**} rwk,
RULES
}

# The rules are written even before MariaDB has a profile, since an upgrade of the system may bring one.
extend_apparmor_profile() {
  [ "$kind" = node ] && [ -d "$apparmor_dir" ] || return 0
  # A running server gets the new rules without a restart.
  local changed profile=$apparmor_dir/mariadbd additions=$apparmor_dir/local/mariadbd
  install_text "$additions-wolfscale" "$(write_apparmor_rules)"
  if ! grep -qsxF "$apparmor_include" "$additions"; then
    if [ -n "$dry_run" ]; then
      echo "would add to $additions: $apparmor_include"
    else
      # The last line may lack its end.
      [ -z "$(tail -c 1 "$additions" 2>/dev/null)" ] || echo >>"$additions"
      echo "$apparmor_include" >>"$additions"
      say "added a line to $additions"
    fi
  fi
  if [ -e "$profile" ] && aa-enabled --quiet 2>/dev/null; then
    run apparmor_parser --replace --skip-read-cache --write-cache "$profile" ||
      fail "AppArmor did not load $profile, so MariaDB may be denied the node's directories" \
        "correct what apparmor_parser says above; then run this again"
  fi
}

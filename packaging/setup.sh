# shellcheck shell=bash
# Sets a machine's service up: configuration, user, unit, first start. install_service.sh and the package's
# wolfscale-setup source this file and call set_up. Each brings what differs between them:
#   me, own_options     its name, and the help for options of its own
#   read_own_option     takes one of these from its arguments, and sets `taken` to the number of words
#   install_program     sets `program`; `stand_in` may name another that reads the configuration in a dry run
#   install_unit        puts in place what unit.sh writes
#
# Who runs it. A node with a managed MariaDB, a witness and a proxy run as the system user `wolfscale`, who owns
# /var/lib/wolfscale and nothing else: the node and its server need no right that another user has not. Two kinds of node
# run as root, with the few capabilities that they need: one with an external server, whose unit it starts, stops
# and kills and whose files it replaces; and one that ran as root before, whose MariaDB belongs to the user mysql.
#
# The unit never has --bootstrap. Left in a unit file, that flag could bootstrap a second cluster
# on a new disk; so the bootstrap is one run of the node in the foreground, before the unit is started.

# shellcheck source=packaging/unit.sh
. "$(dirname "${BASH_SOURCE[0]}")/unit.sh"
# shellcheck source=packaging/apparmor.sh
. "$(dirname "${BASH_SOURCE[0]}")/apparmor.sh"

kind=
config=/etc/wolfscale/wolfscale.toml
data_dir=/var/lib/wolfscale/node
backup_dir=
settings=
unit_dir=/etc/systemd/system
user=
bootstrap=
start=yes
dry_run=
init_options=()
changed=

usage() {
  cat <<TEXT
usage: $me node|proxy [options] [-- options for \`wolfscale init\`]
  --bootstrap        make a new cluster with this node, once; only on the cluster's first machine
  --config FILE      the configuration (/etc/wolfscale/wolfscale.toml)
  --user NAME        who runs it, instead of the user that this script would choose
  --no-start         write the unit, and neither enable nor start it
  --dry-run          print what would be done, and the unit; change nothing$own_options
TEXT
}

fail() { # message, next step
  echo "$me: $1" >&2
  [ -z "${2:-}" ] || echo "  next: $2" >&2
  exit "${3:-1}"
}

say() { echo "$me: $*"; }

# Runs a command, or prints it.
run() {
  if [ -n "$dry_run" ]; then
    printf 'would run:'
    printf ' %q' "$@"
    printf '\n'
  else
    "$@"
  fi
}

need_value() { # option, its value
  [ -n "${2:-}" ] || fail "$1 needs a value" "$me --help explains the options" 2
}

read_options() {
  local taken
  while [ $# -gt 0 ]; do
    taken=1
    case $1 in
      node | proxy)
        [ -z "$kind" ] || fail "one machine takes a node or a proxy, not both" "a node has a proxy of its own" 2
        kind=$1
        ;;
      --bootstrap) bootstrap=yes ;;
      --config) need_value "$@" && config=$2 taken=2 ;;
      --user) need_value "$@" && user=$2 taken=2 ;;
      --no-start) start= ;;
      --dry-run) dry_run=yes ;;
      -h | --help) usage && exit 0 ;;
      --) init_options=("${@:2}") taken=$# ;;
      *)
        read_own_option "$@" ||
          { usage >&2 && fail "unknown argument $1" "options for \`wolfscale init\` follow after --" 2; }
        ;;
    esac
    shift "$taken"
  done
  [ -n "$kind" ] || { usage >&2 && fail "say which service: node or proxy" "" 2; }
  [ -z "$bootstrap" ] || [ "$kind" = node ] || fail "a proxy makes no cluster" "leave --bootstrap out" 2
  [ -z "$bootstrap" ] || [ -n "$start" ] || fail "--bootstrap and --no-start contradict each other" "leave one out" 2
  case $config${prefix:-}$unit_dir in
    *[[:space:]%]*) fail "paths with blanks or % are not supported" "choose others" 2 ;;
  esac
  config=$(realpath -m "$config")
  if [ -z "$dry_run" ] && [ "$(id -u)" != 0 ]; then
    fail "a service can only be installed by root" "run it with sudo, or try --dry-run"
  fi
  name=wolfscale-$kind
  unit=$unit_dir/$name.service
  # Drop-ins are read in the order of their names, and those of the administrator must come later.
  drop_in=$unit.d/00-setup.conf
}

# --- The configuration ------------------------------------------------------------------------------------

ask_for_configuration() {
  if [ -e "$config" ]; then
    say "$config is there and stays as it is"
    return
  fi
  local options=(--config "$config" --for-service)
  if [ "$kind" = proxy ]; then options+=(--proxy); else options+=(--data-dir /var/lib/wolfscale/node); fi
  options+=("${init_options[@]}")
  if [ -z "$dry_run" ] && [ ${#init_options[@]} -eq 0 ] && [ ! -t 0 ]; then
    fail "there is no configuration $config, and nobody to ask for one" \
      "give answers: $me $kind -- --yes --id NAME --peer HOST:PORT; \`wolfscale init --help\` lists them"
  fi
  run "$program" init "${options[@]}"
  new_configuration=yes
}

# What is configured, as root sees it; nothing where there is no configuration yet.
read_settings() {
  local teller=$program
  [ -x "$teller" ] || teller=${stand_in:-}
  settings=
  if [ -e "$config" ] && [ -x "$teller" ]; then
    settings=$("$teller" info --json --config "$config")
  fi
}

setting() { sed -nE 's/^ *"'"$1"'": "(.*)",?$/\1/p' <<<"$settings"; }

choose_user() {
  data_dir=$(setting 'data directory')
  [ -n "$data_dir" ] || data_dir=/var/lib/wolfscale/node
  mode=$(setting MariaDB)
  backup_dir=$(setting backup.target)
  [[ $kind == node && $backup_dir == /* ]] || backup_dir=
  if [ -n "$user" ]; then
    :
  elif [ "$kind" = proxy ]; then
    user=wolfscale
  elif [[ $mode == external* ]]; then
    user=root
  elif [ -n "$(ls -A "$data_dir" 2>/dev/null)" ]; then
    user=$(stat -c %U "$data_dir") # whose data it is
  else
    user=wolfscale
  fi
  group=$(id -gn "$user" 2>/dev/null || echo "$user")
}

# Sets the words before a command that run it as the service will; a unit's HOME is its user's. An array and not a
# function, so that a command in the background is the process itself.
choose_words() {
  as_user=(env)
  if [ "$user" != root ]; then
    local home
    home=$(getent passwd "$user" | cut -d: -f6) || true
    as_user=(setpriv "--reuid=$user" "--regid=$group" --init-groups env "HOME=${home:-/var/lib/wolfscale}")
  fi
}

make_system_user() {
  getent passwd wolfscale >/dev/null ||
    run useradd --system --home-dir /var/lib/wolfscale --no-create-home --shell /usr/sbin/nologin wolfscale
}

make_user() {
  [ "$user" != wolfscale ] || make_system_user
  if [ "$kind" = node ]; then
    # Beside the configuration the node notes that a cluster exists. With the sticky bit it can make files there and
    # change nobody else's.
    if [ "$user" != root ] && [ "$(dirname "$config")" = /etc/wolfscale ]; then
      run chgrp "$group" /etc/wolfscale
      run chmod 1775 /etc/wolfscale
    fi
    if [ "$user" = wolfscale ]; then
      run install -d -m 0711 -o wolfscale -g "$group" /var/lib/wolfscale
    fi
    # Where none is configured, the node makes its own below its user's home.
    if [ -n "$(setting node.data_dir)" ] && [ -z "$(ls -A "$data_dir" 2>/dev/null)" ]; then
      run install -d -m 0700 -o "$user" -g "$group" "$data_dir"
    fi
  fi
}

# Lets the service read the configuration and the secrets beside it.
give_access() {
  [ "$user" != root ] || return 0
  # An existing configuration keeps owner and mode.
  if [ -n "${new_configuration:-}" ]; then
    run chgrp "$group" "$config"
    run chmod 0640 "$config"
  fi
  local file owner
  for file in "$(setting cluster.secret_file)" "$(dirname "$config")/rclone.conf"; do
    [[ $file == /etc/wolfscale/* && -e $file ]] || continue
    owner=$(stat -c %U "$file")
    # The service may make files there: a link of its own must not get it access to another file.
    [ "$owner" != "$user" ] || continue
    # Whoever brings another cluster's secret writes it as root, also beside an older configuration.
    if [ -n "${new_configuration:-}" ] || ! "${as_user[@]}" test -r "$file"; then
      run chgrp "$group" "$file"
      run chmod 0640 "$file"
    fi
  done
}

check_configuration() {
  if [ -n "$dry_run" ]; then
    run "${as_user[@]}" "$program" validate --config "$config"
    return
  fi
  "${as_user[@]}" "$program" --version >/dev/null ||
    fail "the user $user cannot run $program" \
      "program and Python must be where $user may go, as in /opt: leave --in-place out, or name another PYTHON="
  # 1: the MariaDB server lacks something still, which has been shown.
  "${as_user[@]}" "$program" validate --config "$config" || [ $? = 1 ] ||
    fail "the service, run by $user, cannot use $config" \
      "correct it; files that it names must be readable by $user (chgrp $user FILE; chmod 0640 FILE); then run this again" 2
}

# --- Founding and starting --------------------------------------------------------------------------------

found_cluster() {
  if [ -n "$dry_run" ]; then
    echo "would run once, until it takes writes: $program start --config $config --bootstrap"
    return
  fi
  [ "$(setting api.enabled)" != false ] ||
    fail "whether the cluster is made can only be seen over HTTP, and enabled = false in [api]" \
      "run once by hand, until it takes writes: $program start --config $config --bootstrap"
  say "making the cluster"
  "${as_user[@]}" "$program" start --config "$config" --bootstrap &
  local node=$! waited=0
  trap 'kill -TERM "$node" 2>/dev/null || true' EXIT
  until "$program" status --config "$config" >/dev/null 2>&1; do
    kill -0 "$node" 2>/dev/null || fail "the node ended before it had made the cluster" "see its words above"
    [ "$waited" -lt 600 ] || { kill "$node" && fail "the node does not take writes after 600 s" "see its words above"; }
    sleep 1
    waited=$((waited + 1))
  done
  read_settings
  kill -TERM "$node"
  wait "$node" || fail "the node did not end in good order" "see its words above"
  trap - EXIT
  say "the cluster is made; its secret: $(setting 'cluster secret')"
  say "every other machine needs a copy of it before its node can join"
}

start_service() {
  if [ -n "$start" ] && [ -z "$dry_run" ] && [[ $(setting 'cluster secret') == "none yet"* ]]; then
    fail "the cluster's secret is missing here, so that $name would end at once" \
      "copy the first node's file cluster-secret to ${data_dir}/cluster-secret, readable by $user alone; then run this again"
  fi
  if [ -z "$start" ]; then
    say "not started, as wanted: systemctl enable --now $name"
  elif [ -n "$dry_run" ] || [ -d /run/systemd/system ]; then
    run systemctl daemon-reload
    run systemctl enable "$name"
    if [ -z "$changed" ] && is_running && runs_this_build; then
      say "$name runs, and nothing changed here; after a change of the configuration: systemctl restart $name"
    else
      run systemctl restart "$name"
      [ -n "$dry_run" ] || wait_for_answer
    fi
    local where=
    [ "$kind" = node ] || where=" on a node's machine"
    say "what it does: journalctl -u $name -f; how the cluster is: wolfscale status$where"
  else
    say "systemd does not run here: start the service where it does"
  fi
}

# So that `wolfscale status` behind this script has somebody to ask; 3 is its exit code where nobody answers.
wait_for_answer() {
  [ "$kind" = node ] && [ "$(setting api.enabled)" != false ] || return 0
  local waited=0
  until "$program" status --config "$config" >/dev/null 2>&1 || [ $? -ne 3 ] || [ "$waited" -ge 30 ]; do
    sleep 1
    waited=$((waited + 1))
  done
}

is_running() { [ -d /run/systemd/system ] && systemctl is-active --quiet "$name"; }

# An upgrade leaves a running service with the build that it was started from (switch-build).
runs_this_build() {
  [ -n "${in_place:-}" ] ||
    grep -qsF "$(dirname "$(realpath "$program")")/" "/proc/$(systemctl show -P MainPID "$name")/cmdline"
}

# Debian starts a server when it installs MariaDB. Whether somebody uses that one cannot be known here.
mention_debians_server() {
  if [[ $mode != external* ]] && [ -d /run/systemd/system ] && systemctl is-active --quiet mariadb; then
    say "Debian's own MariaDB runs here too. If nothing else needs it: systemctl disable --now mariadb"
  fi
}

# The directory is not made here, since it may be a disk that is not mounted. Nor does the database wait for it.
mention_backup_directory() {
  if [ -n "$backup_dir" ] && [ -z "$dry_run" ] && ! "${as_user[@]}" test -d "$backup_dir" -a -w "$backup_dir"; then
    say "warning: the user $user cannot write backups to $backup_dir" >&2
    echo "  next: mount it, or: install -d -m 0700 -o $user $(printf %q "$backup_dir"); then: systemctl restart $name" >&2
  fi
}

set_up() { # the command line
  read_options "$@"
  install_program
  ask_for_configuration
  read_settings
  choose_user
  make_user
  choose_words
  give_access
  check_configuration
  install_unit
  extend_apparmor_profile
  if [ -n "$bootstrap" ]; then
    if is_running; then
      fail "$name runs already: it is a member of a cluster, or is trying to become one" "leave --bootstrap out"
    fi
    found_cluster
  fi
  start_service
  mention_debians_server
  mention_backup_directory
}

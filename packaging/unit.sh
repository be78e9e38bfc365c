# shellcheck shell=bash
# Writes the units of a node and of a proxy, from the variables of setup.sh. install_service.sh installs a whole unit.
# The package has one for the default configuration, and wolfscale-setup adds what depends on the configuration as a
# drop-in.

# Whether the service needs something below one of these directories.
needs_something_in() {
  local python path directory
  python=$(realpath -m "$(dirname "$(realpath -m "$program")")/python")
  for path in "$program" "$python" "$config" "$data_dir" "$(setting database.data_dir)" "$backup_dir"; do
    for directory; do
      [[ $path != "$directory"/* ]] || return 0
    done
  done
  return 1
}

# Prints a path as one word of a unit (systemd.syntax(7)), in which % begins a specifier.
unit_word() {
  local word=${1//%/%%}
  if [[ $word == *[[:space:]\"\'\\]* ]]; then
    word=${word//\\/\\\\}
    word=\"${word//\"/\\\"}\"
  fi
  printf %s "$word"
}

# Prints a path as a URL, in a unit.
unit_url() {
  local LC_ALL=C byte
  printf file:
  while IFS= read -r -N 1 byte; do
    if [[ $byte == [A-Za-z0-9/._-] ]]; then printf %s "$byte"; else printf '%%%%%02X' "'$byte"; fi
  done < <(printf %s "$1")
}

# Prints the directories whose disks systemd must mount first. It does not wait for those with nofail or _netdev
# otherwise, and it follows no symbolic link. The database does not wait for the directory of backups.
write_needed_mounts() {
  local path paths=("$config" "$(setting cluster.secret_file)")
  [ "$kind" != node ] || paths+=("$data_dir/wal" "$data_dir/mysql" "$(setting 'MariaDB directory')")
  for path in "${paths[@]}"; do
    [[ $path == /* ]] || continue
    realpath --canonicalize-missing --no-symlinks "$path"
    # The links of the machine that builds the package say nothing about others.
    [ -z "$settings" ] || realpath --canonicalize-missing "$path"
  done | sort -u | while IFS= read -r path; do
    echo "RequiresMountsFor=$(unit_word "$path")"
  done
}

write_unit() { # the version of systemd, the README's path
  cat <<UNIT
[Unit]
Description=WolfScale $kind
Documentation=$(unit_url "$2")
Wants=network-online.target
After=network-online.target
$(write_needed_mounts)
# A database is started again and again, however long its disk or its network is away.
StartLimitIntervalSec=0

[Service]
Type=exec
Restart=on-failure
RestartSec=5
UNIT
  if [ "${1:-0}" -ge 254 ]; then
    echo "RestartSteps=5"
    echo "RestartMaxDelaySec=60"
  fi
  cat <<UNIT
# Exit code 2: the configuration cannot be used, and will not be any better in five seconds.
RestartPreventExitStatus=2
# Only the node gets SIGTERM: it drains its clients, hands its leadership over and stops MariaDB. A SIGTERM to MariaDB
# would let it commit what no majority has. What is left after the time is killed, which loses nothing.
KillMode=mixed
TimeoutStopSec=150
# A process of the service triggers the watchdog if the main one hangs, which logs its stack at this signal and exits.
# Do not set WatchdogSec: the service sends no keep-alive pings, whose timeout would also end it after a pause.
NotifyAccess=all
WatchdogSignal=SIGUSR2
TimeoutAbortSec=10
# MariaDB killed for want of memory is the node's to deal with, not the end of the unit.
OOMPolicy=continue
LimitNOFILE=262144
TasksMax=16384
# A proxy's worker serves all clients by one thread, and raises its priority above that of MariaDB's many.
LimitNICE=-10
UMask=0027
NoNewPrivileges=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
PrivateDevices=yes
LockPersonality=yes
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
# Netlink: how the C library learns which kinds of address this machine has.
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallErrorNumber=EPERM
UNIT
  write_fitted_settings
  cat <<'UNIT'

[Install]
WantedBy=multi-user.target
UNIT
}

# Prints the settings that depend on the configuration. Each is set in every case, since a drop-in may hold them.
write_fitted_settings() {
  local command=start port low_ports=
  [ "$kind" = node ] || command=proxy
  for port in "$(setting proxy.bind_address)" "$(setting api.bind_address)" "$(setting node.bind_address)"; do
    port=${port##*:}
    [ -z "$port" ] || [ "$port" -ge 1024 ] || low_ports=yes
  done
  echo "User=$user"
  echo "# Never add --bootstrap: on a new disk it could make a second cluster."
  echo "ExecStart=$(unit_word "$program") $command --config $(unit_word "$config")"
  echo "ExecReload=$(unit_word "$program") reload --config $(unit_word "$config")"
  if needs_something_in /home /root /run/user; then
    echo "# Something that it needs is in a home directory."
    echo "ProtectHome=no"
  else
    echo "ProtectHome=yes"
  fi
  local writable
  writable=$(unit_word "-$(dirname "$config")")${backup_dir:+ $(unit_word "-$backup_dir")}
  if [ "$user" = root ]; then
    # The files and the processes of MariaDB are another user's; an external server's directory and socket may be anywhere.
    echo "ProtectSystem=full"
    echo "PrivateTmp=no"
    echo "ReadWritePaths=$writable"
    echo "ProtectProc=default"
    echo "RemoveIPC=no"
    echo "CapabilityBoundingSet=CAP_CHOWN CAP_DAC_OVERRIDE CAP_FOWNER CAP_KILL CAP_SETGID CAP_SETUID CAP_SYS_PTRACE${low_ports:+ CAP_NET_BIND_SERVICE}"
    echo "# From systemd 254 on, a unit with User= and a filter of system calls loses it unless it is ambient."
    echo "AmbientCapabilities=CAP_SETUID"
  else
    echo "ProtectSystem=strict"
    writable+=" -/var/lib/wolfscale"
    if needs_something_in /tmp /var/tmp; then
      echo "# Something that it needs is in a temporary directory."
      echo "PrivateTmp=no"
      writable+=" /tmp"
    else
      echo "PrivateTmp=yes"
    fi
    [ "$kind" != node ] || echo "ReadWritePaths=$writable $(unit_word "-$data_dir")"
    echo "ProtectProc=invisible"
    echo "RemoveIPC=yes"
    echo "CapabilityBoundingSet=${low_ports:+CAP_NET_BIND_SERVICE}"
    [ -z "$low_ports" ] || echo "AmbientCapabilities=CAP_NET_BIND_SERVICE"
  fi
}

install_text() { # file, text
  if [ -n "$dry_run" ]; then
    echo "would write $1:"
    echo "$2"
  elif [ "$2" = "$(cat "$1" 2>/dev/null)" ]; then
    say "$1 is as it should be"
  else
    mkdir -p "$(dirname "$1")"
    printf '%s\n' "$2" >"$1.new"
    chmod 0644 "$1.new"
    mv "$1.new" "$1"
    changed=yes
    say "wrote $1"
  fi
}

#!/usr/bin/env bash
# Installs WolfScale from these sources as a systemd service, where the package (docs/install.md) is not used:
#   ./install_service.sh node                 a node of the cluster: wolfscale-node.service
#   ./install_service.sh node --bootstrap     the same on the cluster's first machine, which makes the cluster, once
#   ./install_service.sh proxy                a proxy on a machine without a node: wolfscale-proxy.service
# It asks for a configuration where there is none (by `wolfscale init`), never overwrites one, and can be run again:
# to update the program, or to fit the unit to a changed configuration. A running service is restarted only if one of the
# two changed. Changes of your own to the unit belong into a drop-in (`systemctl edit wolfscale-node`): the unit itself is
# written anew each time.
set -euo pipefail

root=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
# shellcheck source=packaging/setup.sh
. "$root/packaging/setup.sh"

me=install_service.sh
own_options='
  --prefix DIR       where the program is installed (/opt/wolfscale)
  --in-place         run the program from this directory instead
  --unit-dir DIR     where the unit is written (/etc/systemd/system)'
prefix=/opt/wolfscale
in_place=
stand_in=$root/.venv/bin/wolfscale

read_own_option() {
  case $1 in
    --prefix) need_value "$@" && prefix=$2 taken=2 ;;
    --unit-dir) need_value "$@" && unit_dir=$2 taken=2 ;;
    --in-place) in_place=yes ;;
    *) return 1 ;;
  esac
}

install_program() {
  if [ "$kind" = node ] && command -v apt-get >/dev/null; then
    run "$root/docker/install-packages"
  fi
  if [ -n "$in_place" ]; then
    program=$root/.venv/bin/wolfscale
    [ -x "$program" ] && PYTHON=$root/.venv/bin/python "$root/packaging/find-python" &>/dev/null ||
      run "$root/run.sh" --version
    return
  fi
  program=$prefix/bin/wolfscale
  local python
  python=$("$root/packaging/find-python")
  # Two states of the program may have one version; a build is known by what it was made of.
  local sum build
  sum=$(cd "$root" && find src pyproject.toml requirements.txt -type f ! -name '*.pyc' ! -path '*.egg-info/*' -print0 |
    sort -z | xargs -0 sha256sum | sha256sum | cut -c1-16)
  build=$prefix/builds/$sum
  # An upgrade of the system replaces the Python that the environment was made with, which is empty for the new one.
  if "$build/bin/wolfscale" --version >/dev/null 2>&1; then
    say "$program is up to date"
  else
    changed=yes
    run "$python" -m venv --clear "$build"
    run "$build/bin/pip" install --quiet --disable-pip-version-check -c "$root/requirements.txt" "$root"
  fi
  run "$root/packaging/switch-build" "$prefix/builds" "$sum"
  run mkdir -p "$prefix/bin"
  # By this file the script of an earlier release would take the new program for its own.
  run rm -f "$prefix/installed-from"
  run ln -sfn ../builds/current/bin/wolfscale "$program"
  [ -e /usr/local/bin/wolfscale ] || run ln -s "$program" /usr/local/bin/wolfscale
}

install_unit() {
  local systemd text
  systemd=$(systemctl --version 2>/dev/null | sed -nE '1s/systemd ([0-9]+).*/\1/p') || true
  text=$(write_unit "$systemd" "$root/README.md")
  install_text "$unit" "# Written by install_service.sh, which writes it anew: put changes into a drop-in (systemctl edit $name).
$text"
  # That of wolfscale-setup would go on starting the package's program.
  if [ -e "$drop_in" ]; then
    run rm "$drop_in"
    changed=yes
  fi
}

set_up "$@"

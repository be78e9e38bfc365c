#!/usr/bin/env bash
# Runs the wolfscale command from this directory's own Python environment, and makes that when it is missing:
#   ./run.sh start --bootstrap      the first node of a new cluster
#   ./run.sh start                  any other node, and every later start
# The configuration is looked for as usual: --config, WOLFSCALE_CONFIG, ./wolfscale.toml, /etc/wolfscale/wolfscale.toml.
set -euo pipefail
root=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
environment=$root/.venv
command=$environment/bin/wolfscale

if [ -e "$command" ] && [ ! -x "$environment/bin/python" ]; then
  echo "run.sh: ${environment} was made with a Python that you cannot run; remove it, or run this as its owner" >&2
  exit 1
fi
# The environment's Python may be too old, or replaced by an upgrade of the system, for which the environment is empty.
if [ ! -x "$command" ] || ! PYTHON=$environment/bin/python "$root/packaging/find-python" &>/dev/null ||
  ! "$environment/bin/python" -c 'import wolfscale' 2>/dev/null; then
  python=$("$root/packaging/find-python")
  echo "run.sh: making the Python environment in ${environment}" >&2
  if ! "$python" -m venv --clear "$environment"; then
    echo "run.sh: no environment could be made; run this as a user who may write to ${root}" >&2
    exit 1
  fi
  "$environment/bin/pip" install --quiet --disable-pip-version-check -c "$root/requirements.txt" -e "$root"
fi
exec "$command" "$@"

#!/bin/sh
# Runs Python with the packages of requirements.txt: your own python3 if it has them, and otherwise
# a virtual environment in .plexus, which this script keeps up to date.
set -eu
if python3 - <<'CHECK' 2>/dev/null; then exec python3 -B "$@"; fi
import importlib.metadata, re
for name in re.findall(r"^\w[\w.-]*", open("service/requirements.txt").read(), re.M):
    importlib.metadata.version(name)
CHECK

venv=.plexus/venv
if ! cmp -s service/requirements.txt $venv/requirements.txt; then
  echo "installing service/requirements.txt into $venv, which needs Python 3.10 or later"
  python3 -m venv $venv
  $venv/bin/pip install --quiet --requirement service/requirements.txt
  cp service/requirements.txt $venv/
fi
exec $venv/bin/python -B "$@"

#!/bin/sh
# Runs Python with Plexus's wheel and the packages of requirements.txt: your own python3 if it has
# those packages, and otherwise a virtual environment in .plexus, which this script keeps up to date.
set -eu
wheel=$(ls "$PWD"/node_modules/plexus/dist/python/*.whl)
if python3 - <<'CHECK' 2>/dev/null; then
import importlib.metadata, re, sys
assert sys.version_info >= (3, 11)
for name in re.findall(r"^\w[\w.-]*", open("service/requirements.txt").read(), re.M):
    importlib.metadata.version(name)
CHECK
  export PYTHONPATH="$wheel${PYTHONPATH:+:$PYTHONPATH}" # Python imports from a wheel as it is
  exec python3 -B "$@"
fi

venv=.plexus/venv
wanted=$(cat service/requirements.txt "$wheel" | cksum)
if [ "$wanted" != "$(cat $venv/installed 2>/dev/null)" ]; then
  echo "installing service/requirements.txt into $venv, which needs Python 3.11 or later" >&2
  python3 -m venv $venv
  $venv/bin/pip install --quiet --requirement service/requirements.txt
  $venv/bin/pip install --quiet --force-reinstall --no-deps "$wheel"
  echo "$wanted" >$venv/installed
fi
exec $venv/bin/python -B "$@"

#!/bin/sh
# sh production/backup.sh <folder>: backs the running mesh up into a new or empty folder.
set -eu
[ $# -eq 1 ] || { echo "Usage: sh production/backup.sh <folder>" >&2; exit 2; }
compose="${COMPOSE:-docker compose} -f compose.production.yaml"
(umask 077 && mkdir -p "$1")

# The container runs as you, so that the files are yours. It then cannot read a volume of
# credentials, and gets the admin's in a variable.
PLEXUS_CREDS=$($compose run --rm --no-deps -T authority \
  -p 'fs.readFileSync("/secrets/admin/plexus.creds", "utf8")')
export PLEXUS_CREDS
$compose run --rm --no-deps -T --user "$(id -u):$(id -g)" -e PLEXUS_CREDS \
  --volume "$(cd "$1" && pwd):/backup" cli backup /backup

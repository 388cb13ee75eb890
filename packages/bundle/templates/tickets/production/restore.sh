#!/bin/sh
# sh production/restore.sh <backup> <keys>: fills new volumes from a backup and a copy of the
# authority's folder. It starts only the brokers, so that you decide when the agents go on.
set -eu
fail() { echo "$1" >&2; exit 1; }
[ $# -eq 2 ] || { echo "Usage: sh production/restore.sh <backup> <keys>" >&2; exit 2; }
[ -f "$1/backup.json" ] || fail "$1 is no backup: it has no backup.json."
[ -f "$2/authority.json" ] || fail "$2 is no copy of the keys: it has no authority.json."
compose="${COMPOSE:-docker compose} -f compose.production.yaml"
authority() { $compose run --rm --no-deps -T authority "$@"; }

$compose up --no-start --no-deps --no-recreate setup
setup=$($compose ps --all -q setup)
if docker cp "$setup:/authority/authority.json" - >/dev/null 2>&1; then
  fail "Nothing is restored, because this project has keys and data. To destroy them: $compose down --volumes"
fi
docker cp "$2/." "$setup:/authority"

brokers="nats-1 nats-2 nats-3"
$compose up -d $brokers # after `setup`, which issues new credentials from the keys
seconds=0
while docker inspect -f '{{.State.Health.Status}}' $($compose ps -q $brokers) | grep -qv '^healthy'; do
  [ $((seconds += 3)) -le 180 ] || fail "The brokers are not ready. See: $compose logs $brokers"
  sleep 3
done

authority node_modules/.bin/plexus auth push --account-only
# As in backup.sh, the container runs as you, and gets the admin's credentials in a variable.
creds=$(authority -p 'fs.readFileSync("/secrets/admin/plexus.creds", "utf8")')
PLEXUS_CREDS=$creds $compose run --rm --no-deps -T --user "$(id -u):$(id -g)" -e PLEXUS_CREDS \
  --volume "$(cd "$1" && pwd):/backup:ro" cli restore /backup
authority node_modules/.bin/plexus auth push
echo "The brokers have the mesh and its keys. Start the rest with: $compose up --detach"

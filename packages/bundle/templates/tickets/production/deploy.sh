#!/bin/sh
# sh production/deploy.sh <service>…: replaces the containers of these services without a gap.
# It first tries the new code on the open work. CHECK=no leaves that out.
set -eu
[ $# -gt 0 ] || { echo "Usage: sh production/deploy.sh <service>…" >&2; exit 2; }
compose="${COMPOSE:-docker compose} -f compose.production.yaml"

$compose build "$@"
for service; do
  program="agents/$service.ts"
  if [ "${CHECK:-yes}" = no ] || [ ! -f "$program" ]; then
    echo "The open work of $service is not checked." >&2
  # The service's own role may read its work, and its variables are those of production.
  elif ! $compose run --rm --no-deps -T "$service" \
    node_modules/.bin/plexus replay --open --definition "$program"; then
    echo "The new code of $service may harm open work, so nothing is replaced. To deploy it anyway, set CHECK=no." >&2
    exit 1
  fi
done

for service; do
  old=$($compose ps -q "$service")
  [ -n "$old" ] || { echo "$service has no container. Start it with: $compose up -d" >&2; exit 1; }
  $compose up -d --no-deps --no-recreate --scale "$service=$(($(echo "$old" | wc -l) * 2))" "$service"
  new=$($compose ps -q "$service" | grep -vF "$old")

  seconds=0
  while docker inspect -f '{{.State.Health.Status}}' $new | grep -qv '^healthy'; do
    if [ $((seconds += 1)) -gt 120 ]; then
      for one in $new; do docker logs --tail 20 "$one"; done
      docker stop $new && docker rm $new
      echo "The new containers of $service are not ready. The old ones keep running." >&2
      exit 1
    fi
    sleep 1
  done
  docker stop $old && docker rm $old # each drains first
done

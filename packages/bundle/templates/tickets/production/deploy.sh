#!/bin/sh
# sh production/deploy.sh <service>…: replaces the containers of these services without a gap.
set -eu
[ $# -gt 0 ] || { echo "Usage: sh production/deploy.sh <service>…" >&2; exit 2; }
compose="${COMPOSE:-docker compose} -f compose.production.yaml"

$compose build "$@"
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

#!/bin/sh
# sh production/deploy.sh <service>…: releases the code of this folder to these services without a
# gap, and to the services in $tools. If it refuses the release, production keeps its containers,
# images and roles. It first tries the new code on the open work. CHECK=no leaves that out.
set -eu
[ $# -gt 0 ] || { echo "Usage: sh production/deploy.sh <service>…" >&2; exit 2; }
compose="${COMPOSE:-docker compose} -f compose.production.yaml"
plexus=node_modules/.bin/plexus
tools="setup authority prune monitor"
surplus=.plexus/surplus-containers

fail() { echo "$1" >&2; exit 1; }
among() { case " $2 " in *" $1 "*) ;; *) return 1 ;; esac; }
containers() { $compose ps --all -q "$@"; }
added() { containers $agents | grep -vF "$old" || true; }
once() { $compose run --rm --no-deps -T "$@"; }
# Notes which containers go and which stay, so that a later run can finish if this one is cut off.
note_surplus() { { echo $1; echo $2; } >$surplus; }
remove_surplus() {
  [ -f $surplus ] || return 0
  all=$(containers) || return 1
  { read -r going; read -r staying; } <$surplus
  ids=
  for one in $all; do ! among "$one" "$going" || ids="$ids $one"; done
  # If one that should stay is gone, somebody has decided otherwise by hand.
  for one in $staying; do among "$one" "$(echo $all)" || ids=; done
  [ -z "$ids" ] || { docker stop $ids && docker rm $ids; } || return 1 # each drains first
  rm $surplus
}

agents=
for service; do among "$service" "$tools cli $agents" || agents="$agents $service"; done
[ -n "$agents" ] || fail "Name at least one agent. Each deploy also updates: $tools."
mkdir -p .plexus
remove_surplus || fail "Docker has not removed what the last deploy has left. Run this command again."

# A build moves the names of the images, from which Compose starts every later container. So each
# running image gets a second name, by which `undo` finds it. Docker's containerd store drops a
# running image when it is built again, and then the image that has its name stands in for it.
images=
for service in $agents $tools; do
  one=$(containers "$service" | head -n 1)
  [ -n "$one" ] || fail "$service has no container. Start it with: $compose up -d --no-deps $service"
  image=$(docker inspect -f '{{.Config.Image}}' "$one")
  docker tag "$(docker inspect -f '{{.Image}}' "$one")" "$image-previous" 2>/dev/null ||
    docker tag "$image" "$image-previous" ||
    fail "The image of $service is gone. Build it with: $compose build $service"
  images="$images $image"
  [ "$service" != authority ] || authority=$image
done
# `cli` has no container. Without an image, Compose would build one from whatever the folder holds.
cli=${authority%authority}cli
docker tag "$authority-previous" "$cli"
old=$(containers $agents)

started=no
undo() {
  set +e
  trap '' HUP INT PIPE TERM
  for image in $images; do docker tag "$image-previous" "$image"; done
  if [ $started = yes ]; then
    note_surplus "$(added)" "$old"
    remove_surplus >/dev/null
    once setup >/dev/null # puts the previous roles back
  fi
  echo "Nothing is released. Production keeps its previous release." >&2
}
trap undo EXIT
trap 'exit 1' HUP INT PIPE TERM

$compose build $agents $tools
for service in $agents; do
  program=
  [ ! -f "service/$service.json" ] || program=$service # a command in mesh.ts, without a module
  [ ! -f "agents/$service.ts" ] || program="--definition agents/$service.ts"
  if [ "${CHECK:-yes}" = no ] || [ -z "$program" ]; then
    echo "The open work of $service is not checked." >&2
  else # The service's own role may read its work, and its variables are those of production.
    once "$service" $plexus replay --open $program ||
      fail "The new code of $service may harm open work. To deploy it anyway, set CHECK=no."
  fi
done
[ "${CHECK:-yes}" = no ] || once prune $plexus prune --dry-run ||
  fail "The new mesh.ts does not work for the pruner. To deploy it anyway, set CHECK=no."

started=yes
once setup # only after the check, because new roles also apply the limits of topics
for service in $agents; do
  count=$(containers "$service" | wc -l)
  $compose up -d --no-deps --no-recreate --scale "$service=$((count * 2))" "$service"
done
new=$(added)
note_surplus "$new" "$old"
seconds=0
while docker inspect -f '{{.State.Health.Status}}' $new 2>&1 | grep -qv '^healthy'; do
  if [ $((seconds += 3)) -gt 120 ]; then
    for one in $new; do docker logs --tail 20 "$one"; done
    fail "The new containers are not ready. The old ones keep running."
  fi
  sleep 3
done

trap 'echo "The release is only partly in place. Run this command again." >&2' EXIT
note_surplus "$old" "$new"
docker tag "$authority" "$cli"
$compose up -d --no-deps $tools
remove_surplus
trap - EXIT

left=
for service in $($compose config --services); do
  among "$service" "$agents $tools cli" || left="$left $service"
done
echo "Released to:$agents $tools cli. Left as they were:$left."

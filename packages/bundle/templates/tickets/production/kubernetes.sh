#!/bin/sh
# sh production/kubernetes.sh <release> <image> [option of helm upgrade]…: installs or upgrades
# this project in kubectl's current namespace, on brokers that admit only its roles.
set -eu
[ $# -ge 2 ] || { echo "Usage: sh production/kubernetes.sh <release> <image>" >&2; exit 2; }
release=$1 image=$2 && shift 2
# Only Helm would follow these options, and the keys and Secrets would be those of another release.
for option; do
  case $option in -n* | --namespace* | --kube-* | --kubeconfig*)
    echo "Leave out $option, and choose the cluster and the namespace with kubectl config." >&2
    exit 2 ;;
  --dry-run*)
    echo "Leave out $option: only Helm would follow it, and the Secrets and roles would change." >&2
    exit 2 ;;
  esac
done
keys=${PLEXUS_AUTH_DIR:-.plexus/auth} own=app.kubernetes.io/instance=$release
export PATH="$PWD/node_modules/.bin:$PATH"

# Other keys mean another account, in which the brokers would show none of the release's data.
installed=$(kubectl get configmap --selector "$own" -o 'jsonpath={.items[*].data.nats\.conf}')
account=$(grep -so 'A[A-Z2-7]\{55\}' "$keys/broker.conf" | head -1)
case $installed in
  "" | *"${account:-no account}"*) ;;
  *) echo "The brokers of $release do not trust $keys. Copy the keys of that release there." >&2; exit 1 ;;
esac
if [ ! -f "$keys/authority.json" ]; then
  plexus auth init mesh.ts --dir "$keys" >/dev/null
  echo "The keys of the mesh are in $keys. Keep a copy in a safe place."
fi
plexus auth role add mesh.ts --offline >/dev/null
chart=$(plexus deploy render --release "$release" --image "$image" --out .plexus/chart --json)
logins=$(printf %s "$chart" | node -p 'const { notes, logins } = JSON.parse(fs.readFileSync(0));
  for (const note of notes) console.error(note);
  logins.map(({ principal, role }) => `${principal}:${role}`).join(" ")')
helm dependency update .plexus/chart

# Credentials that exist are not issued again, so that a revocation lasts. The file's name has the
# role, so that an agent with another role does not keep its earlier rights.
[ -f "$keys/creds/operator.creds" ] || plexus auth issue operator --role operator --offline >/dev/null
for login in $logins; do
  name=${login%:*} role=${login#*:} && file=$keys/creds/$name.$role.creds
  [ -f "$file" ] || plexus auth issue "$name" --role "$role" --out "$file" --offline >/dev/null
  kubectl create secret generic "$name-creds" --from-file "plexus.creds=$file" --dry-run=client -o yaml |
    kubectl apply --server-side --force-conflicts -f -
done
helm upgrade --install "$release" .plexus/chart --values production/values.yaml "$@"

brokers=$(kubectl get statefulset --selector "$own" -o name)
kubectl rollout status "$brokers" --timeout 20m
: >.plexus/forward
kubectl port-forward "$brokers" :4222 >.plexus/forward &
trap "kill $! 2>/dev/null" EXIT
until address=$(grep -om1 '127.0.0.1:[0-9]*' .plexus/forward); do kill -0 $!; sleep 1; done
plexus auth push --server "nats://$address"
kubectl rollout status deployment --selector "$own"

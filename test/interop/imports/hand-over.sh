# The "client" that the conformance runner starts for each scenario: hand-over.sh <port of the test> <url of the scenario>
exec 3<>"/dev/tcp/127.0.0.1/$1"
printf '["%s","%s",%s]\n' "$MCP_CONFORMANCE_SCENARIO" "$2" "${MCP_CONFORMANCE_CONTEXT:-null}" >&3
read -r outcome <&3
echo "$outcome" >&2
[ "$outcome" = ok ]

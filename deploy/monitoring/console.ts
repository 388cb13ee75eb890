// The console of compose.yaml. It admits session tokens with the scope console:read or console:write.
export default {
  agents: {},
  gateway: { console: true, callers: { tokens: { agents: [], console: "write" } } },
};

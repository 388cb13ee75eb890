/** Has this process, and those that it starts, record traces and model calls with their contents, unless the environment says otherwise. */
export function recordEverything(): void {
  process.env["PLEXUS_TRACES"] ||= "1";
  process.env["PLEXUS_TRACES_CONTENT"] ||= "1";
  process.env["PLEXUS_LLM_CALLS"] ||= "content";
  process.env["PLEXUS_LLM_CALLS_FORGETTABLE"] ||= "1";
}

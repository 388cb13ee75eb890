import { useState } from "preact/hooks";
import { Failure, call, notify, type Problem } from "../ui/index.ts";
import type { Address } from "./address.ts";
import { download } from "./download.ts";

/** Downloads the conversation as a test file. It changes nothing, so viewers who may only read can use it. */
export function SaveAsTest({ address }: { address: Address }) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Problem>();
  const save = async () => {
    setBusy(true);
    setError(undefined);
    try {
      const { name, source } = await call("assistants/test", address);
      download(name, source);
      notify(`Move ${name} into your project's folder test. It holds the customer's words.`);
    } catch (problem) {
      setError(problem as Problem);
    }
    setBusy(false);
  };
  return (
    <>
      <button disabled={busy} aria-busy={busy} onClick={() => void save()}>
        Save as test
      </button>
      <Failure error={error} />
    </>
  );
}

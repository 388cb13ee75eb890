import { useEffect, useRef, useState } from "preact/hooks";
import { call, type Output } from "../ui/index.ts";

type Row = Output<"tasks/list">["rows"][number];

const keyOf = ({ id, state }: Row) => `${id} ${state}`;

/** Loads a preview of each shown task's result or input. Previews load after the list, once for each state of a task. */
export function usePreviews(rows: readonly Row[] = []): (row: Row) => string | undefined {
  const [known, setKnown] = useState(new Map<string, string | undefined>());
  const asking = useRef(false);
  useEffect(() => {
    const due = rows.filter((row) => !row.error && known.get(keyOf(row)) === undefined);
    if (due.length === 0 || asking.current) return;
    asking.current = true;
    call("tasks/gists", { ids: due.map(({ id }) => id) })
      .finally(() => (asking.current = false))
      .then((gists) =>
        setKnown(
          new Map(
            rows.map((row) => [keyOf(row), gists[due.indexOf(row)] ?? known.get(keyOf(row))]),
          ),
        ),
      )
      .catch(() => {}); // the list works without previews
  }, [rows, known]);
  return (row) => known.get(keyOf(row));
}

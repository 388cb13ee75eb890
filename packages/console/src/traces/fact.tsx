import { useState } from "preact/hooks";
import { Json, Time, href, type Output } from "../ui/index.ts";

type Recorded = Output<"traces/why">["parts"][number]["facts"][number];

/** One fact of an explanation, with a button that shows its data. */
export function Fact({
  text,
  tone,
  at,
  value,
  why,
  shown = false,
}: Recorded & { shown?: boolean }) {
  const [open, setOpen] = useState(shown);
  return (
    <li>
      <span class={tone}>{text}</span>{" "}
      {at && (
        <small class="muted">
          <Time at={at} />
        </small>
      )}{" "}
      {why && <a href={href(["why", why])}>Why that?</a>}{" "}
      {value !== undefined && (
        <button class="quiet" aria-expanded={open} onClick={() => setOpen(!open)}>
          {open ? "Hide" : "Show"} data
        </button>
      )}
      {open && <Json label={text} value={value} />}
    </li>
  );
}

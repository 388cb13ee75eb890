import { useState } from "preact/hooks";
import { Action, Time, call } from "../ui/index.ts";
import type { Listing } from "./figures.tsx";

const spoken = (target: string) => (target === "*" ? "everything" : target);

export function Halts({ halts }: Pick<Listing, "halts">) {
  return halts.map(({ agent = "*", capability, by, at, reason }) => {
    const target = capability ? `${agent}.${capability}` : agent;
    return (
      <div key={target} class="notice bad row spread">
        <span>
          {by} halted <strong>{spoken(target)}</strong> <Time at={at} />
          {reason && `: ${reason}`}
        </span>
        <Action run={() => call("agents/resume", { target })} done={`Resumed ${spoken(target)}.`}>
          Resume
        </Action>
      </div>
    );
  });
}

export function Halt({ targets }: { targets: readonly [string, ...string[]] }) {
  const [halt, setHalt] = useState({ target: targets[0], reason: "", finish: false });
  return (
    <Action
      look="danger"
      run={() => call("agents/halt", halt)}
      confirm={
        <>
          <p>Calls are refused. Tasks are kept, and run after you resume.</p>
          <label class="field">
            What
            <select
              value={halt.target}
              onChange={(event) => setHalt({ ...halt, target: event.currentTarget.value })}
            >
              {targets.map((one) => (
                <option value={one}>{spoken(one)}</option>
              ))}
            </select>
          </label>
          <label class="field">
            Reason, told to callers
            <input
              value={halt.reason}
              onInput={(event) => setHalt({ ...halt, reason: event.currentTarget.value })}
            />
          </label>
          <label class="row">
            <input
              type="checkbox"
              checked={halt.finish}
              onChange={() => setHalt({ ...halt, finish: !halt.finish })}
            />
            Let running work finish
          </label>
        </>
      }
    >
      {targets[0] === "*" ? "Halt everything" : "Halt"}
    </Action>
  );
}

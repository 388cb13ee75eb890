import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { claude, found, says, searches, thinking } from "../support/claude-search.ts";
import { comparable, pageOf, type Part } from "../support/ui-parts.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const outline = (parts: Part[]) => parts.map((one) => one["text"] ?? one["type"]);

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("a page loses only the unfinished reasoning when the host is killed, and a paused search is not repeated", async () => {
  await using first = await host("search-host");
  const lost = claude("end_turn", thinking("Lost.")).events.slice(0, 3).join("");
  const pings = Array.from({ length: 600 }, () => 'data: {"type":"ping"}\n\n');
  rig.provider.next(
    claude("pause_turn", thinking("Kept."), searches),
    { kind: "exact", events: [lost, ...pings], pauseMs: 100 },
    claude("end_turn", found, says("It rains.")),
  );
  const page = pageOf(await rig.meshes.join(), "support");
  const live = page.send();
  await expect.poll(() => outline(live.parts), { timeout: 30_000 }).toContain("Lost.");
  await first.kill("SIGKILL");
  await using _ = await host("search-host");
  const steps = ["step-start", "Kept.", "tool-web_search", "step-start", "source-url", "It rains."];
  expect(outline(await live.done)).toEqual(steps);
  expect(comparable(await page.reload())).toEqual(comparable(live.parts));
  expect(rig.provider.calls).toHaveLength(3);
  expect(JSON.stringify(rig.provider.calls[2]!.body)).toContain("srvtoolu_1");
}, 90_000);

// A few rules in the place of a language model, so that the project runs without a key.
// Delete this file once you use a real model.
import { ReadableStream } from "node:stream/web";
import { setTimeout as sleep } from "node:timers/promises";

/** Never true in production, where the assistant does not start without a model. */
export const needsStandIn = !process.env.PLEXUS_LLM_MODEL && process.env.NODE_ENV !== "production";

const WORD_MS = 200;
const USAGE = { inputTokens: { total: 0 }, outputTokens: { total: 0 } };

const LONG_ANSWER = `That is all there is to say, but I will keep talking, so that you have time to break something.

Reload this page, and you will find me where you left me. Then look at the terminal. It shows the command that kills the process which is writing these words. Run it now.

I will pause only for a moment, because the other process notices at once. It then continues this answer, and does not look for your parcel again, because the result of that tool is stored. No word will be missing, and none will come twice.

When you are done, ask me for a refund. It needs the approval of a person, and we can go on talking while it waits. That is the end of my answer.`;

const PRICES = `Shipping is **free from 50 euros**. Below that, the price depends on the speed:

| Service | Arrives in | Price |
| --- | --- | ---: |
| Standard | 3 to 5 days | €4.90 |
| Express | 1 day | €9.90 |

You can ask me the same in a terminal:

\`\`\`sh
npx plexus chat support "What does shipping cost?"
\`\`\``;

const SOURCES = [
  { title: "Shipping rates", url: "https://example.com/shipping" },
  { title: "Terms of delivery", url: "https://example.com/terms" },
];

const DAYS = ["Wednesday", "Thursday", "Friday"];

const LABEL = `<svg xmlns="http://www.w3.org/2000/svg" width="240" height="130">
<path d="M0 0h240v130H0z" fill="white"/><text x="20" y="34" font-family="sans-serif">Return label</text>
<path d="M20 80h200" stroke="black" stroke-width="60" stroke-dasharray="2 3 6 2 2 5 4 2 8 3"/></svg>`;

const TITLES: [RegExp, string][] = [
  [/refund/i, "A refund"],
  [/deliver/i, "A new delivery day"],
  [/label/i, "A return label"],
  [/shipping/i, "Shipping costs"],
  [/order/i, "Tracking a parcel"],
];

const HELP = `I am only a few rules. I understand these messages:

- Where is order A7?
- Please refund 120
- Change my delivery day
- What does shipping cost?
- Send me a return label
- Repeat, followed by any Markdown`;

interface Part {
  type?: string;
  text?: string;
  toolName?: string;
  output?: { type: string; value: Record<string, string | number> };
}

interface Call {
  prompt: { content: Part[] }[];
  abortSignal?: AbortSignal;
}

interface Reply {
  reasoning?: string;
  text?: string;
  /** When the first word was due. Words that are overdue come at once. */
  since?: number;
  sources?: typeof SOURCES;
  svg?: string;
  call?: { tool: string; input: object };
}

const calling = (tool: string, input: object): Reply => ({ call: { tool, input } });

function replyToResult({ toolName, output }: Part): Reply {
  if (toolName === "refund") {
    return { text: "I have asked a colleague. To be that person, run `npx plexus inbox`." };
  }
  if (toolName === "reschedule") return { text: "Please confirm the new day." };
  if (output?.type !== "json") return { text: `The tool ${toolName} has failed.` };
  if (toolName === "track") {
    const { order, place, checkedAt } = output.value;
    console.log(`answering now. To interrupt this process: kill -9 ${process.pid}`);
    const since = new Date(checkedAt).getTime();
    return { text: `Order ${order} is in ${place}. ${LONG_ANSWER}`, since };
  }
  if (toolName === "pick_day") return calling("reschedule", output.value);
  const euros = output.value.refund;
  return euros ? calling("refund", { euros }) : { text: 'Say "Please refund 120".' };
}

/** Plexus tells the model in a note what has become of a call that waited. */
function replyToNote(note: string): Reply {
  const [, day] = /answered by the user.*"day":"(\w+)"/.exec(note) ?? [];
  if (day) return calling("reschedule", { day });
  const hasRun = note.includes("was approved, and has run");
  if (note.includes("reschedule")) {
    return { text: hasRun ? "Your delivery is moved." : "Your delivery stays as it is." };
  }
  return { text: hasRun ? "Your refund is on its way." : "I am sorry: there is no refund." };
}

function replyTo(parts: Part[]): Reply {
  const last = parts.at(-1) ?? {};
  const text = last.text ?? "";
  if (last.toolName) return replyToResult(last);
  if (text.startsWith("[Note from the system")) return replyToNote(text);
  if (parts.some(({ type }) => type === "file")) {
    return { text: "Your file has arrived. A real model would read it." };
  }
  if (/^repeat\s/i.test(text)) return { text: text.slice("repeat ".length) };
  if (/refund/i.test(text)) return calling("triage_assess", { text });
  if (/deliver/i.test(text)) return calling("pick_day", { days: DAYS });
  if (/label/i.test(text)) return { text: "Stick this label on the parcel.", svg: LABEL };
  if (/shipping/i.test(text)) {
    const reasoning = "The customer asks for prices. There are two services, so a table is best.";
    return { reasoning, text: PRICES, sources: SOURCES };
  }
  const [order] = /\b[A-Z]\d+\b/i.exec(text) ?? [];
  return order ? calling("track", { order }) : { text: HELP };
}

/** After an edit, a note lists the calls that have run. These rules answer what comes before it. */
const isRead = ({ text }: Part) => !text?.includes("The user has gone back to this point");

/** Streams a reply as a provider does. */
async function* partsOf(
  { reasoning, text, since, sources = [], svg, call }: Reply,
  signal?: AbortSignal,
) {
  let due = since ?? Date.now();
  async function* slowly(kind: string, id: string, whole: string, start = {}) {
    yield { type: `${kind}-start`, id, ...start };
    for (const delta of whole.match(/\S+\s*/g)!) {
      await sleep(Math.max(0, due - Date.now()), undefined, { signal });
      yield { type: `${kind}-delta`, id, delta };
      due += since ? WORD_MS : WORD_MS / 4;
    }
    yield { type: `${kind}-end`, id };
  }
  if (reasoning) yield* slowly("reasoning", "reasoning", reasoning);
  if (text) yield* slowly("text", "text", `[stand-in] ${text}`);
  for (const source of sources)
    yield { type: "source", sourceType: "url", id: source.url, ...source };
  if (svg)
    yield { type: "file", mediaType: "image/svg+xml", data: { type: "data", data: btoa(svg) } };
  if (call) {
    const [toolCallId, toolName] = [crypto.randomUUID(), call.tool];
    const input = JSON.stringify(call.input, null, 1);
    yield* slowly("tool-input", toolCallId, input, { toolName });
    yield { type: "tool-call", toolCallId, toolName, input };
  }
  const finishReason = { unified: call ? "tool-calls" : "stop" };
  yield { type: "finish", finishReason, usage: USAGE };
}

/** A model object of the AI SDK's specification. */
export const standIn = {
  specificationVersion: "v4" as const,
  provider: "rules",
  modelId: "stand-in",
  supportedUrls: {},
  price: { input: 0, output: 0 },
  async doStream({ prompt, abortSignal }: Call) {
    const read = prompt.findLast(({ content }) => content.some(isRead))!.content.filter(isRead);
    return { stream: ReadableStream.from(partsOf(replyTo(read), abortSignal)) };
  },
  /** Plexus asks for a title without streaming. */
  async doGenerate({ prompt }: Call) {
    const [asked = ""] = prompt.at(-1)!.content[0]?.text?.split("\n") ?? [];
    const text = TITLES.find(([topic]) => topic.test(asked))?.[1] ?? "A question";
    return {
      content: [{ type: "text", text }],
      finishReason: { unified: "stop" },
      usage: USAGE,
      warnings: [],
    };
  },
};

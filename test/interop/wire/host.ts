// A host without Plexus, written from docs/reference/wire-format.md. It needs only publish, subscribe and request of a NATS client,
// and MessagePack. It offers the agent `words`, with the call `count` and the durable task `spell`.
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { decode, decodeMulti, encode } from "@msgpack/msgpack";
import { RequestError, connect, headers, type Msg } from "@nats-io/transport-node";

const mesh = process.env["PLEXUS_MESH"] ?? "plexus";
const servers = process.env["PLEXUS_SERVERS"] ?? "127.0.0.1:4222";
const client = `bare-${randomBytes(6).toString("hex")}`;
const instance = `${client}-1`;
const inboxPrefix = `_INBOX.${mesh}.${client}`;
const nats = await connect({ servers, inboxPrefix, maxReconnectAttempts: -1 });

// The agent

class Failure extends Error {
  readonly code: string;
  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

function count(text: unknown): number {
  if (typeof text !== "string") throw new Failure("INVALID_INPUT", "count takes a text.");
  return text.match(/\S+/g)?.length ?? 0;
}

async function spell(input: unknown, signal: AbortSignal): Promise<string> {
  const { word, pauseMs = 0 } = (input ?? {}) as { word?: unknown; pauseMs?: unknown };
  if (typeof word !== "string" || typeof pauseMs !== "number") {
    throw new Failure("INVALID_INPUT", "spell takes { word, pauseMs }.");
  }
  await sleep(pauseMs, undefined, { signal });
  return Array.from(word).join("-");
}

const plain = { idempotent: true, streaming: false, durable: false };
const text = { type: "string" };
const spelled = { word: text, pauseMs: { type: "number" } };
const description = {
  name: "words",
  description: "Counts and spells words",
  version: "1.0.0",
  capabilities: {
    count: { ...plain, description: "Counts words", input: text, output: { type: "integer" } },
    spell: {
      ...plain,
      durable: true,
      description: "Spells a word, after a pause",
      input: { type: "object", properties: spelled, required: ["word"] },
      output: text,
    },
  },
};
const record = {
  agent: "words",
  instance,
  name: "bare",
  version: description.version,
  capabilities: Object.keys(description.capabilities),
  weight: 1,
  concurrency: 128,
  host: hostname(),
  pid: process.pid,
  startedAt: Date.now(),
};

// Envelopes

const KIND = { response: 2, error: 4, control: 10 };
type Envelope = ReturnType<typeof readFrame>[number];
type Outcome = { kind: number; value: unknown };

function readFrame(data: Uint8Array) {
  return Array.from(decodeMulti(data), (item) => {
    const at = item as unknown[];
    const payload = at[12] as Uint8Array;
    return {
      id: at[2] as string,
      sender: at[3] as string,
      name: at[5] as string,
      deadline: (at[7] ?? Infinity) as number,
      seq: (at[13] ?? 0) as number,
      value: () => (payload.length === 0 ? undefined : decode(payload)),
    };
  });
}

function answer(to: Envelope, { kind, value }: Outcome, name = to.name, seq = 0): Uint8Array {
  const head = [1, kind, to.id, instance, to.sender, name, Date.now() * 1_000];
  return encode([...head, null, null, null, null, null, encode(value), seq]);
}

const ok = (value: unknown): Outcome => ({ kind: KIND.response, value });

function failed(error: unknown) {
  const code = error instanceof Failure ? error.code : "AGENT_FAILED";
  const message = error instanceof Error ? error.message : String(error);
  return { kind: KIND.error, value: { code, message, retryable: false } };
}

function listen(subject: string, handle: (one: Envelope, from: Msg) => unknown, queue?: string) {
  const visit = async (message: Msg) =>
    Promise.all(readFrame(message.data).map((one) => handle(one, message)));
  nats.subscribe(subject, {
    ...(queue && { queue }),
    callback: (refusal, message) => (refusal ? warn(refusal) : void visit(message).catch(warn)),
  });
}

const warn = (error: unknown) => console.error(String(error));

// Calls and control messages

const calls = new Map<string, AbortController>();
const tasks = new Map<string, { attempt: number; startedAt: number; stop: AbortController }>();
const lanes = new Set<string>();

async function serve(request: Envelope, message: Msg): Promise<void> {
  const stop = new AbortController();
  calls.set(request.id, stop);
  const work = async () => {
    const capability = message.subject.split(".")[3];
    if (capability === "count") return count(request.value());
    if (capability === "spell") return spell(request.value(), stop.signal);
    throw new Failure("NO_CAPABILITY", "words offers count and spell only.");
  };
  message.respond(answer(request, await work().then(ok, failed)));
  calls.delete(request.id);
}

listen(`${mesh}.rpc.words.*`, serve, "rpc");
listen(`${mesh}.rpc.words.*.i.${instance}`, serve);

listen(`${mesh}.ctl.${instance}`, (order, message) => {
  const reply = (value: unknown) => message.respond(answer(order, ok(value)));
  if (order.name === "ping") reply(null);
  if (order.name === "cancel") calls.get(order.id)?.abort();
  if (order.name === "missing") reply((order.value() as string[]).filter((id) => !calls.has(id)));
  if (order.name !== "describe") return;
  const load = { running: calls.size, tasks: { running: tasks.size, slots: lanes.size } };
  reply({ ...record, ...load, description, queued: 0, draining: false, requests: {} });
});

listen(`${mesh}.ctl.task.*`, async (order, message) => {
  if (order.name === "cancel") tasks.get(order.id)?.stop.abort();
  if (order.name === "lane" || order.name === "lost") await findLanes();
  if (order.name !== "find") return;
  const wanted = order.value();
  for (const [task, { attempt, startedAt }] of tasks) {
    const report = { task, agent: "words", instance, attempt, startedAt };
    if (wanted === null || wanted === task) message.respond(answer(order, ok(report)));
  }
});

// JetStream, by plain requests

interface Reply {
  readonly error?: { readonly err_code: number; readonly description: string };
  readonly consumers?: readonly string[] | null;
  readonly total?: number;
}

/** @param tolerated the code of an error that is an answer */
async function ask(subject: string, data: Uint8Array, fields = {}, tolerated?: number) {
  const all = headers();
  for (const [name, value] of Object.entries<string>(fields)) if (value) all.set(name, value);
  const options = { timeout: 5_000, ...(all.keys().length > 0 && { headers: all }) };
  const reply = (await nats.request(subject, data, options)).json<Reply>();
  if (reply.error && reply.error.err_code !== tolerated) throw new Error(reply.error.description);
  return reply;
}

const json = (value: unknown) => Buffer.from(JSON.stringify(value));
const api = (name: string, body: object, tolerated?: number) =>
  ask(`$JS.API.${name}`, json(body), {}, tolerated);

async function hasResult(task: string): Promise<boolean> {
  const last = { last_by_subj: `${mesh}.done.${task}` };
  return !(await api(`STREAM.MSG.GET.${mesh}-results`, last, 10_037)).error;
}

// Tasks

async function execute(delivery: Msg, task: Envelope, stop: AbortSignal): Promise<Outcome> {
  const ack = delivery.reply!.split(".");
  const deliveries = Number(ack[ack.length === 9 ? 4 : 6]);
  if (deliveries > 10) throw new Failure("AGENT_LOST", "Each host that took it was lost.");
  if (task.deadline < Date.now() * 1_000) throw new Failure("DEADLINE_EXCEEDED", "It is too late.");
  const started = answer(task, { kind: KIND.control, value: null }, "started", task.seq);
  nats.publish(`${mesh}.ctl.tasks.${task.sender}`, started);
  return ok(await spell(task.value(), stop));
}

async function conclude(delivery: Msg, task: Envelope, outcome: Outcome): Promise<void> {
  const input = { "Plexus-Input": delivery.headers?.get("Plexus-Input") };
  if (outcome.kind === KIND.error) {
    const { code, message } = outcome.value as Failure;
    const letter = {
      ...input,
      "Plexus-Reason": code,
      "Plexus-Message": message.replaceAll(/\s+/g, " ").slice(0, 300),
      "Plexus-Origin": delivery.subject,
      "Nats-Expected-Last-Subject-Sequence": "0",
    };
    await ask(`${mesh}.dead.words.spell.${task.id}`, delivery.data, letter, 10_071);
  }
  const result = answer(task, outcome, "words.spell", task.seq);
  try {
    await ask(`${mesh}.done.${task.id}`, result, input);
    nats.publish(`${mesh}.ctl.tasks.${task.sender}`, result);
  } catch (error) {
    if (!(await hasResult(task.id))) throw error;
  }
}

/** If this throws, the task stays unacknowledged, and the broker delivers it again. */
async function take(delivery: Msg): Promise<void> {
  const task = readFrame(delivery.data)[0]!;
  const stop = new AbortController();
  const alive = setInterval(() => delivery.respond("+WPI"), 1_000);
  tasks.set(task.id, { attempt: task.seq, startedAt: Date.now(), stop });
  try {
    if (!(await hasResult(task.id))) {
      const outcome = await execute(delivery, task, stop.signal).catch(failed);
      if (!stop.signal.aborted) await conclude(delivery, task, outcome);
    }
    delivery.respond("+ACK");
  } finally {
    clearInterval(alive);
    tasks.delete(task.id);
  }
}

/** Takes one task of a lane at a time, until something fails. The next look at the lanes begins anew. */
async function pull(lane: string): Promise<void> {
  const subject = `$JS.API.CONSUMER.MSG.NEXT.${mesh}-tasks.${lane}`;
  lanes.add(lane);
  try {
    for (;;) {
      // A task arrives with its own subject, so the request needs a subscription of its own.
      const reply = `${inboxPrefix}.${randomBytes(6).toString("hex")}`;
      const options = { noMux: true, reply, timeout: 5_000 };
      const message = await nats.request(subject, json({ batch: 1, expires: 1.5e9 }), options);
      if (message.reply) await take(message);
      else if (message.headers?.code !== 408) return;
    }
  } finally {
    lanes.delete(lane);
  }
}

function isGone(other: string): Promise<boolean> {
  return nats.request(`${mesh}.ctl.${other}`, "", { timeout: 200 }).then(
    () => false,
    (error: unknown) => error instanceof RequestError && error.isNoResponders(),
  );
}

async function findLanes(): Promise<void> {
  const names: string[] = [];
  for (let more = true; more;) {
    const page = await api(`CONSUMER.NAMES.${mesh}-tasks`, { offset: names.length });
    names.push(...(page.consumers ?? []));
    more = Boolean(page.consumers?.length) && names.length < page.total!;
  }
  for (const lane of names.filter((name) => name.startsWith("words~spell~"))) {
    const owner = lane.split("~@")[1] ?? instance;
    const mine = owner === instance || (await isGone(owner));
    if (mine && !lanes.has(lane)) pull(lane).catch(warn);
  }
}

async function openLanes(): Promise<void> {
  for (const priority of ["high", "normal", "low"]) {
    const name = `words~spell~${priority}~default`;
    if (lanes.has(name)) continue;
    const config = {
      durable_name: name,
      filter_subject: `${mesh}.task.words.spell.${priority}.default.*`,
      ack_policy: "explicit",
      ack_wait: 2.7e9,
      max_deliver: -1,
      max_ack_pending: -1,
      max_waiting: 65_536,
    };
    const stream = `${mesh}-tasks`;
    const subject = `CONSUMER.CREATE.${stream}.${name}.${config.filter_subject}`;
    // Before the first task of the mesh, the stream does not exist.
    if ((await api(subject, { stream_name: stream, config }, 10_059)).error) return;
  }
  await findLanes();
}

// Presence

await nats.flush();
for (;;) {
  const key = `$KV.${mesh}-registry.words.${instance}`;
  await ask(key, json(record), { "Nats-TTL": "10s" }).catch(warn);
  openLanes().catch(warn);
  await sleep(3_000);
}

import { toJsonSchema } from "@plexus/core";
import { Components, reference } from "../base/components.ts";
import type { Caller } from "../facade/caller.ts";
import { publicName } from "../facade/topics.ts";
import type { Edge } from "../server/edge.ts";
import { sendJson } from "../server/exchange.ts";
import { webhooksOf } from "../webhooks/webhooks.ts";
import { QUESTION_ACTIONS } from "./questions.ts";
import { Answer } from "./tasks.ts";
import { QuestionWebhook, TaskWebhook, TopicWebhook } from "./webhooks.ts";

interface Operation {
  readonly id: string;
  readonly summary: string;
  readonly parameters?: readonly object[];
  readonly body?: object;
  readonly responses: object;
}
/** Yields operations, each with its route as `"method path"`. */
type Operations = Generator<[string, Operation]>;

const [TEXT, WHOLE] = [{ type: "string" }, { type: "integer" }];
const object = (required: object, optional = {}) => ({
  type: "object",
  properties: { ...required, ...optional },
  required: Object.keys(required),
});
const list = (items: object) => ({ type: "array", items });
const json = (schema: object) => ({ "application/json": { schema } });
/** OpenAPI 3.1 has no keyword for the data of each event. */
const events = (data: object) => ({ "text/event-stream": { schema: TEXT, "x-events": data } });
const ok = (content: object, status = 200) => ({ [status]: { description: "Success", content } });
const header = (name: string, description: string) => ({
  name,
  in: "header",
  description,
  schema: TEXT,
});
const query = (name: string, schema = TEXT) => ({ name, in: "query", schema });

const TASK = reference("Task");
const KEY = header("Idempotency-Key", "Makes the request safe to repeat.");
const WAIT = "`wait=30`: how many seconds to wait at most.";
const SCHEMAS = {
  Error: object({ code: TEXT, message: TEXT, retryable: { type: "boolean" } }, { details: {} }),
  Question: object({ id: TEXT, text: TEXT, value: {}, schema: {} }, { problem: TEXT }),
  Task: object(
    { id: TEXT, agent: TEXT, capability: TEXT, state: TEXT, createdAt: { type: "number" } },
    {
      endedAt: { type: "number" },
      progress: { type: "number" },
      note: TEXT,
      result: {},
      error: reference("Error"),
      question: reference("Question"),
      questions: list(reference("Question")),
    },
  ),
  Webhook: object(
    { id: TEXT, url: TEXT, state: { enum: ["active", "delivered", "failed"] } },
    {
      secret: TEXT,
      task: TEXT,
      topic: TEXT,
      where: { type: "object" },
      after: WHOLE,
      failure: object({ attempts: WHOLE, message: TEXT }),
    },
  ),
};

/** Serves an OpenAPI document that describes only the routes that the requesting caller may use. */
export function mountOpenApi(edge: Edge): void {
  edge.app.get("/openapi.json", async (c) => {
    const caller = await edge.caller(c);
    caller.hold()();
    return sendJson(c, 200, documentFor(edge, caller));
  });
}

function documentFor(edge: Edge, caller: Caller): object {
  const components = new Components();
  const paths: Record<string, Record<string, object>> = {};
  const all = [
    ...ofAgents(caller, components),
    ...ofAssistants(caller),
    ...ofTasks(components),
    ...(caller.inbox.may("read") ? ofInbox(components) : []),
    ...ofPublishing(caller, components),
    ...ofReading(caller, components),
    ...(webhooksOf(edge) ? ofWebhooks(caller, components) : []),
  ];
  for (const [route, { id, summary, parameters = [], body, responses }] of all) {
    const [method, path] = route.split(" ") as [string, string];
    const [, section, agent] = path.split("/");
    const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => ({
      name,
      in: "path",
      required: true,
      schema: TEXT,
    }));
    (paths[path] ??= {})[method] = {
      operationId: id,
      summary,
      tags: [section === "agents" ? agent : section],
      parameters: [...inPath, ...parameters],
      requestBody: body && { required: true, content: json(body) },
      responses: { ...responses, default: { $ref: "#/components/responses/Error" } },
    };
  }
  return {
    openapi: "3.1.0",
    info: { title: `Agents of ${edge.mesh.mesh}`, version: "1" },
    servers: [{ url: edge.url }],
    security: edge.settings.callers ? [{ bearer: [] }] : [],
    paths,
    components: {
      schemas: { ...components.schemas, ...SCHEMAS },
      responses: {
        Error: { description: "Failure", content: json(object({ error: reference("Error") })) },
      },
      securitySchemes: { bearer: { type: "http", scheme: "bearer" } },
    },
  };
}

function* ofAgents(caller: Caller, components: Components): Operations {
  for (const { name: agent, kind, capabilities } of caller.agents()) {
    for (const [
      name,
      { description, input, output, chunk, streaming, durable, idempotent },
    ] of Object.entries(capabilities)) {
      const id = `${agent}.${name}`;
      const result = components.refer(`${id}.output`, output);
      const keyed = durable || idempotent || kind !== "agent";
      yield [
        `post /agents/${agent}/${name}`,
        {
          id,
          summary: description || id,
          parameters: [
            header("Prefer", durable ? `${WAIT} \`respond-async\`: answer with a task.` : WAIT),
            ...(keyed ? [KEY] : []),
          ],
          body: components.refer(`${id}.input`, input),
          responses: {
            ...ok({
              ...json(result),
              ...(streaming && events({ chunk: components.refer(`${id}.chunk`, chunk), result })),
            }),
            ...(durable && ok(json(TASK), 202)),
          },
        },
      ];
    }
  }
}

function* ofTasks(components: Components): Operations {
  const responses = ok(json(TASK));
  yield [
    "get /tasks",
    {
      id: "listTasks",
      summary: "Your tasks, the newest first",
      parameters: [query("limit", WHOLE), query("cursor")],
      responses: ok(json(object({ tasks: list(TASK) }, { next: TEXT }))),
    },
  ];
  yield [
    "get /tasks/{task}",
    {
      id: "getTask",
      summary: "Reads or watches a task",
      parameters: [header("Prefer", WAIT)],
      responses: ok({ ...json(TASK), ...events({ task: TASK }) }),
    },
  ];
  yield ["post /tasks/{task}/cancel", { id: "cancelTask", summary: "Cancels a task", responses }];
  const body = components.refer("Answer", toJsonSchema(Answer, "input"));
  yield [
    "post /tasks/{task}/answer",
    { id: "answerTask", summary: "Answers a question", body, responses },
  ];
}

function* ofInbox(components: Components): Operations {
  const event = object({ id: TEXT, sequence: WHOLE, storedAt: WHOLE }, { value: {} });
  const question = components.refer(
    "InboxQuestion",
    object(
      {
        id: TEXT,
        kind: TEXT,
        from: TEXT,
        state: TEXT,
        text: TEXT,
        value: {},
        schema: {},
        askedAt: WHOLE,
        to: list(TEXT),
      },
      {
        tenant: TEXT,
        claim: object({ by: TEXT, until: WHOLE }),
        expiresAt: WHOLE,
        answer: {},
        by: TEXT,
        closedAt: WHOLE,
        laterEvents: object({}, { topic: TEXT, count: WHOLE, events: list(event), problem: TEXT }),
      },
    ),
  );
  const responses = ok(json(question));
  const filters = ["state", "from", "for", "thread", "task", "cursor"].map((one) => query(one));
  yield [
    "get /questions",
    {
      id: "listQuestions",
      summary: "What waits for a person",
      parameters: [...filters, query("limit", WHOLE)],
      responses: ok(json(object({ questions: list(question) }, { next: TEXT }))),
    },
  ];
  yield ["get /questions/{id}", { id: "getQuestion", summary: "Reads a question", responses }];
  for (const [name, { summary, schema }] of Object.entries(QUESTION_ACTIONS)) {
    const id = `${name}Question`;
    const body = components.refer(id, toJsonSchema(schema, "input"));
    yield [`post /questions/{id}/${name}`, { id, summary, body, responses }];
  }
}

function* ofAssistants({ assistants }: Caller): Operations {
  const any = { type: "object" };
  const done = (field: string) => ok(json(object({ [field]: { type: "boolean" } })));
  const stream = ok(events({ message: any }));
  const idle = { 204: { description: "No turn runs" } };
  const page = ok(json(object({ messages: list(any), position: TEXT }, { earlier: TEXT })));
  const listed = ok(json(object({ conversations: list(any) }, { next: TEXT })));
  for (const { name, description } of assistants.list()) {
    const route = (method: string, path: string, operation: Operation): [string, Operation] => [
      `${method} /assistants/${name}${path}`,
      { ...operation, id: `assistants.${name}.${operation.id}` },
    ];
    const body = object(
      { id: TEXT },
      {
        messages: list(any),
        message: any,
        seenMessageIds: list(TEXT),
        trigger: TEXT,
        messageId: TEXT,
      },
    );
    yield route("post", "", { id: "chat", summary: description, body, responses: stream });
    yield route("get", "/conversations", {
      id: "list",
      summary: "Lists your conversations",
      parameters: [query("limit", WHOLE), query("cursor")],
      responses: listed,
    });
    yield route("get", "/{id}/stream", {
      id: "resume",
      summary: "Streams the running turn from its start",
      responses: { ...stream, ...idle },
    });
    yield route("get", "/{id}/messages", {
      id: "messages",
      summary: "A page of messages",
      parameters: [query("turns", WHOLE), query("before")],
      responses: page,
    });
    yield route("get", "/{id}/events", {
      id: "events",
      summary: "Follows a conversation",
      parameters: [query("after"), header("Last-Event-ID", "Resumes behind this event.")],
      responses: stream,
    });
    const stop = { id: "stop", summary: "Ends the running turn", responses: done("stopped") };
    yield route("post", "/{id}/stop", stop);
    const title = object({ title: TEXT });
    yield route("post", "/{id}/title", {
      id: "rename",
      summary: "Renames a conversation",
      body: title,
      responses: ok(json(title)),
    });
    const rating = { enum: ["up", "down", null] };
    const feedback = object({ turn: TEXT, rating }, { comment: TEXT });
    yield route("post", "/{id}/feedback", {
      id: "feedback",
      summary: "Rates the answer of a turn",
      body: feedback,
      responses: ok(json(feedback)),
    });
    const remove = { id: "delete", summary: "Deletes a conversation", responses: done("deleted") };
    yield route("delete", "/{id}", remove);
  }
}

function* ofPublishing({ topics }: Caller, components: Components): Operations {
  for (const topic of topics.publishable()) {
    const name = publicName(topic);
    yield [
      `post /topics/${name}/events`,
      {
        id: `topics.${name}.publish`,
        summary: "Publishes an event, which may also be the data of a CloudEvent",
        parameters: topic.durable ? [KEY] : [],
        body: components.refer(`topics.${name}.input`, toJsonSchema(topic.schema, "input")),
        responses: ok(json(object({ stored: { type: "boolean" } })), 202),
      },
    ];
  }
}

function* ofReading({ topics, states }: Caller, components: Components): Operations {
  for (const { name, description, parameters, durable, schema } of topics.list()) {
    const value = components.refer(`topics.${name}.event`, schema);
    const where = parameters.map((one) => query(one));
    const resuming = durable
      ? [query("after", WHOLE), header("Last-Event-ID", "Resumes behind this event.")]
      : [];
    yield [
      `get /topics/${name}/events`,
      {
        id: `topics.${name}.events`,
        summary: description || name,
        parameters: [...where, ...resuming],
        responses: ok(events({ message: value })),
      },
    ];
    if (!durable) continue;
    yield [
      `get /topics/${name}/last`,
      {
        id: `topics.${name}.last`,
        summary: "The newest event",
        parameters: where,
        responses: ok(json(object({ position: WHOLE, value }))),
      },
    ];
  }
  for (const { name, description, schema } of states.list()) {
    const entry = object(
      { key: TEXT, revision: WHOLE },
      { value: components.refer(`states.${name}.value`, schema) },
    );
    const changes = events({ message: entry });
    yield [
      `get /states/${name}`,
      {
        id: `states.${name}.keys`,
        summary: description || name,
        responses: ok({ ...json(object({ keys: list(TEXT) })), ...changes }),
      },
    ];
    yield [
      `get /states/${name}/{key}`,
      {
        id: `states.${name}.get`,
        summary: "Reads or watches a key",
        responses: ok({ ...json(entry), ...changes }),
      },
    ];
  }
}

function* ofWebhooks({ inbox }: Caller, components: Components): Operations {
  const webhook = reference("Webhook");
  for (const [path, name, schema] of [
    [
      "/webhooks",
      "TopicWebhook",
      inbox.may("read") ? TopicWebhook.or(QuestionWebhook) : TopicWebhook,
    ],
    ["/tasks/{task}/webhooks", "TaskWebhook", TaskWebhook],
  ] as const) {
    const body = components.refer(name, toJsonSchema(schema, "input"));
    yield [
      `post ${path}`,
      { id: `set${name}`, summary: "Sets a webhook", body, responses: ok(json(webhook), 201) },
    ];
    yield [
      `get ${path}`,
      {
        id: `list${name}s`,
        summary: "Lists webhooks",
        responses: ok(json(object({ webhooks: list(webhook) }))),
      },
    ];
    yield [
      `delete ${path}/{id}`,
      {
        id: `delete${name}`,
        summary: "Deletes a webhook",
        responses: { 204: { description: "Success" } },
      },
    ];
  }
}

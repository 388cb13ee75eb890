import { once } from "node:events";
import { LegacyA2AService, legacyGrpcService } from "@a2a-js/sdk/compat/v0_3/server/grpc";
import { A2AError } from "@a2a-js/sdk/errors";
import { grpcStatusFor } from "@a2a-js/sdk/errors/grpc";
import { A2AService, UserBuilder, grpcService } from "@a2a-js/sdk/server/grpc";
import {
  status,
  type ServerWritableStream,
  type ServiceDefinition,
  type sendUnaryData,
} from "@grpc/grpc-js";
import { MeshError, isDeeper, tooDeep } from "@plexus/core";
import { statusOf } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import { revocation } from "../facade/authorizer.ts";
import type { Edge, Proof } from "../server/edge.ts";
import { assertNotForwarded } from "../server/origins.ts";
import { a2aError, statusNameOf } from "./errors.ts";
import { grpcServer, listenForGrpc } from "./grpc-listener.ts";
import { handlerOf } from "./handler.ts";
import type { Service } from "./request-context.ts";

type Call = ServerWritableStream<{ tenant?: string }, unknown>;
/** A gRPC method handler. Streaming methods get no callback. */
type Method = (call: Call, callback?: sendUnaryData<unknown>) => Promise<void>;

/** A marker for a request that overflowed the stack while it was decoded. */
const TOO_DEEP = {};
const VERSIONS = [
  { legacy: false, definition: A2AService, implement: grpcService },
  { legacy: true, definition: LegacyA2AService, implement: legacyGrpcService },
];

/** Serves the gRPC binding, in which a request's `tenant` names the agent. Resolves with the port. */
export function serveGrpc(service: Service, port: number): Promise<number> {
  const server = grpcServer(service.edge.settings);
  for (const version of VERSIONS) {
    const methods = Object.keys(version.definition).map(
      (name) => [name, methodOf(service, version, name)] as const,
    );
    server.addService(guarded(version.definition), Object.fromEntries(methods));
  }
  return listenForGrpc(service.edge, server, port);
}

/** Catches stack overflows in the SDK's decoders, which recurse without a limit. gRPC would report them as the gateway's failure. */
function guarded(definition: ServiceDefinition): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const requestDeserialize = (bytes: Buffer): unknown => {
      try {
        return method.requestDeserialize(bytes);
      } catch (error) {
        if (error instanceof RangeError && error.message.includes("call stack")) return TOO_DEEP;
        throw error;
      }
    };
    return [name, { ...method, requestDeserialize }] as const;
  });
  return Object.fromEntries(methods);
}

function methodOf(
  service: Service,
  { legacy, implement }: (typeof VERSIONS)[number],
  name: string,
): Method {
  const { edge, cards } = service;
  return async (call, callback) => {
    const gone = new AbortController();
    const { signal } = gone;
    call.once("cancelled", () => gone.abort(new MeshError("CANCELED", "The caller has gone.")));
    let recheck: NodeJS.Timeout | undefined;
    try {
      if (!edge.settings.callers) assertNotForwarded(Object.keys(call.metadata.getMap()));
      const proof = proofOf(call);
      const caller = await edge.authenticate(proof);
      if (call.request === TOO_DEEP || isDeeper(call.request)) throw tooDeep("The request");
      const agent = call.request.tenant || cards.mainAgent(caller);
      if (agent === undefined)
        throw new MeshError("INVALID_INPUT", 'Name the agent in "tenant", as its card does.');
      if (caller.identity.expiresAt !== undefined) {
        recheck = setInterval(
          () => void (callback ? endWithSession(caller, gone) : endWithProof(edge, proof, gone)),
          edge.settings.limits.recheck,
        );
      }
      const requestHandler = handlerOf(
        { ...service, caller, agent, legacy, signal },
        {
          translate: (error) => grpcError(signal.aborted ? signal.reason : error),
          drained: () => (call.writableNeedDrain ? once(call, "drain", { signal }) : undefined),
        },
      );
      const methods = implement({ requestHandler, userBuilder: UserBuilder.noAuthentication });
      const traceparent = call.metadata.get("traceparent")[0]?.toString();
      const answer = () => (methods[name] as Method)(call, callback);
      await edge.mesh.traces.span(`gRPC ${name}`, answer, { traceparent });
    } catch (thrown) {
      const error = grpcError(thrown);
      const refusal = { code: grpcStatusFor(error), details: error.message };
      if (callback) callback(refusal);
      else call.emit("error", refusal);
    } finally {
      clearInterval(recheck);
    }
  };
}

function proofOf(call: Call): Proof {
  const header = (name: string) => call.metadata.get(name)[0]?.toString();
  const name: unknown = call.getAuthContext().sslPeerCertificate?.subject?.CN;
  return {
    authorization: header("authorization"),
    apiKey: header("x-api-key"),
    certificate: typeof name === "string" ? name : undefined,
    path: `/a2a/${call.request.tenant ?? ""}`,
    from: call.getPeer().replace(/:\d+$/, ""),
  };
}

async function endWithSession(caller: Caller, call: AbortController): Promise<void> {
  if (await caller.isRevoked()) call.abort(revocation());
}

async function endWithProof(edge: Edge, proof: Proof, stream: AbortController): Promise<void> {
  try {
    await edge.authenticate(proof);
  } catch (error) {
    if (statusOf(error) === 401) stream.abort(error);
  }
}

/** Adds a gRPC status in the shape that the SDK reads. Otherwise the SDK reports UNKNOWN for every error that A2A does not define. */
function grpcError(error: unknown): A2AError {
  if (error instanceof A2AError) return error;
  return Object.assign(a2aError(error), { transport: "grpc", status: status[statusNameOf(error)] });
}

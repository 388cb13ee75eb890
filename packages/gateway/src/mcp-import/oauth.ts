import { hash, randomBytes } from "node:crypto";
import {
  auth,
  computeScopeUnion,
  createPrivateKeyJwtAuth,
  isStrictScopeSuperset,
  withDpop,
  type DpopSession,
  type FetchLike,
  type OAuthClientProvider,
  type extractWWWAuthenticateParams,
} from "@modelcontextprotocol/client";
import { MeshError, isMeshError, quote } from "@plexus/core";
import { isLoopback } from "../base/addresses.ts";
import { Outgoing } from "../base/outgoing.ts";
import { SECRET_BUCKET } from "../base/secrets.ts";
import { reasonOf } from "../imports/guard.ts";
import type { Edge } from "../server/edge.ts";
import { newProofKey, proofsBy } from "./dpop.ts";
import {
  linkKey,
  ownGrant,
  sharedGrant,
  type Grant,
  type GrantStore,
  type Login,
} from "./grant.ts";
import type { OAuthOptions } from "./options.ts";
import { tokenRequest } from "./token-request.ts";

type Challenge = ReturnType<typeof extractWWWAuthenticateParams>;

const LOGIN_MS = 15 * 60_000;
const bare = (issuer: string): string => issuer.replace(/\/$/, "");

/** Gets and renews the token for one server. The SDK runs the exchanges; this class decides when, with which hosts, and what to store. */
export class OAuth {
  /** The path of the redirect URI, to which a person's browser returns. */
  readonly path: string;
  token: string | undefined;
  readonly #edge: Edge;
  readonly #name: string;
  readonly #command: string;
  readonly #url: URL;
  readonly #options: OAuthOptions;
  readonly #store: GrantStore;
  #renewing: Promise<void> | undefined;
  #proofs: DpopSession | undefined;
  /** True if the token is valid only with a DPoP proof. */
  #bound = false;
  #announced: string | undefined;

  constructor(edge: Edge, name: string, url: string, options: OAuthOptions) {
    const { login, issuer, clientId, scope } = options;
    this.path = `/oauth/callback/${name}`;
    this.#edge = edge;
    this.#name = name;
    this.#command = `plexus gateway login ${name}`;
    this.#url = new URL(url);
    this.#options = options;
    this.#store = login ? sharedGrant(edge, name, [url, issuer, clientId, scope]) : ownGrant();
  }

  /** Sends a request to the server, with the token if there is one. */
  send(address: string | URL, init: RequestInit, carry: FetchLike): Promise<Response> {
    const { token } = this;
    if (this.#bound && this.#proofs)
      return withDpop(this.#proofs, () => token)(carry)(address, init);
    const headers = new Headers(init?.headers);
    if (token) headers.set("authorization", `Bearer ${token}`);
    return carry(address, { ...init, headers });
  }

  /** Replaces a token that the server has refused. Rejects with `UNAUTHORIZED` on failure, or if a person has to log in. */
  renew(refused: string | undefined, challenge: Challenge): Promise<void> {
    return (this.#renewing ??= this.#change(async (grant) => {
      if (!grant.tokens || grant.tokens.access_token === refused)
        await this.#authorize(grant, challenge);
    }).finally(() => (this.#renewing = undefined)));
  }

  /** Completes a login from the redirect's query parameters. Any gateway can complete it. */
  async finish({ state = "", code, iss }: Record<string, string | undefined>): Promise<void> {
    const awaited = ({ login }: Grant): Login => {
      if (
        login &&
        login.until > Date.now() &&
        hash("sha256", login.state) === hash("sha256", state)
      )
        return login;
      const text = `This login is over or unknown. Take the newest link from ${this.#command}.`;
      throw new MeshError("INVALID_INPUT", text);
    };
    awaited(await this.#store.read()); // check first, so that an unauthenticated request takes no lease
    await this.#change(async (grant) => {
      const login = awaited(grant);
      if (!code) throw new Error("the authorization server has sent no code.");
      await this.#edge.mesh.bucket(SECRET_BUCKET).put(linkKey(this.#name), undefined);
      delete grant.login;
      await auth(this.#provider(grant, login), {
        serverUrl: this.#url,
        fetchFn: this.#fetch,
        authorizationCode: code,
        ...(iss !== undefined && { iss }),
      });
    });
  }

  async #change(work: (grant: Grant) => Promise<void>): Promise<void> {
    let link: string | undefined;
    try {
      await this.#store.change(async (grant) => {
        if (this.#options.dpop)
          this.#proofs = await proofsBy((grant.proofKey ??= await newProofKey()));
        await work(grant).finally(() => (link = grant.login?.link));
        this.token = grant.tokens?.access_token;
        this.#bound = grant.tokens?.token_type.toLowerCase() === "dpop";
      });
    } catch (error) {
      // The link works only once the login is stored. Whoever has it can log in, so no log gets it.
      if (link !== undefined && link !== this.#announced) {
        const { mesh } = this.#edge;
        await mesh.bucket(SECRET_BUCKET).put(linkKey(this.#name), link);
        mesh.log.warn({ login: this.#name }, `a person must log the gateway in: ${this.#command}`);
      }
      this.#announced = link;
      if (isMeshError(error)) throw error;
      const text = `The gateway is not logged in to ${this.#name}: ${reasonOf(error)}`;
      throw new MeshError("UNAUTHORIZED", text);
    }
  }

  async #authorize(grant: Grant, challenge: Challenge): Promise<void> {
    const { resourceMetadataUrl, error } = challenge;
    const had = computeScopeUnion(grant.scope, grant.tokens?.scope);
    const scope = this.#options.scope ?? computeScopeUnion(had, challenge.scope);
    const wider = isStrictScopeSuperset(scope, had);
    const stepUp = error === "insufficient_scope";
    if (stepUp && !wider && !grant.login)
      throw new Error(
        `the server wants the scope ${quote(challenge.scope)}, which is not granted.`,
      );
    const redirect = this.#edge.url + this.path;
    const waiting = !wider && grant.login?.redirect === redirect && grant.login.until > Date.now();
    const refreshable = !stepUp && grant.tokens?.refresh_token !== undefined;
    if (!waiting || refreshable) {
      if (!refreshable && !registeredFor(grant, redirect)) delete grant.client;
      const state = randomBytes(32).toString("base64url");
      const login = { state, redirect, until: Date.now() + LOGIN_MS };
      const outcome = await auth(this.#provider(grant, login), {
        serverUrl: this.#url,
        fetchFn: this.#fetch,
        forceReauthorization: stepUp,
        ...(scope && { scope }),
        ...(resourceMetadataUrl && { resourceMetadataUrl }),
      });
      if (outcome === "REDIRECT" || !refreshable) grant.scope = scope;
      if (outcome === "AUTHORIZED") return;
      if (!waiting) grant.login = login;
    }
    throw new Error(`a person has to open the link that ${this.#command} prints.`);
  }

  #provider(grant: Grant, login: Login): OAuthClientProvider {
    const { login: byPerson, issuer, clientId, clientSecret, privateKey } = this.#options;
    const { algorithm: alg, clientMetadataUrl } = this.#options;
    let resource = this.#url.href;
    return {
      sdkLogger: { warn: (text) => this.#edge.mesh.log.debug({}, reasonOf(text)) },
      redirectUrl: byPerson ? login.redirect : undefined,
      clientMetadata: {
        client_name: "Plexus gateway",
        redirect_uris: byPerson ? [login.redirect] : [],
        grant_types: byPerson ? ["authorization_code", "refresh_token"] : ["client_credentials"],
      },
      ...(clientMetadataUrl && { clientMetadataUrl }),
      ...(privateKey && {
        addClientAuthentication: createPrivateKeyJwtAuth({
          issuer: clientId!,
          subject: clientId!,
          privateKey,
          alg,
        }),
      }),
      dpop: () => this.#proofs,
      saveResourceUrl: (named) => void (resource = named),
      prepareTokenRequest: (scope) =>
        byPerson ? undefined : tokenRequest(this.#options, { resource, scope }, this.#fetch),
      clientInformation(asking) {
        const found = asking?.issuer ?? "";
        if (issuer !== undefined && bare(issuer) !== bare(found))
          throw new Error(`the server names the issuer ${quote(found)}, not ${issuer}.`);
        if (clientId === undefined) return grant.client;
        const secret = clientSecret && { client_secret: clientSecret };
        return { client_id: clientId, issuer: found, ...secret };
      },
      saveClientInformation: (client) => void (grant.client = client),
      tokens: () => grant.tokens,
      saveTokens: (tokens) => void (grant.tokens = tokens),
      state: () => login.state,
      codeVerifier: () => login.verifier!,
      saveCodeVerifier: (verifier) => void (login.verifier = verifier),
      discoveryState: () => login.discovery,
      saveDiscoveryState: (discovery) => void (login.discovery = discovery),
      redirectToAuthorization: (link) =>
        void (login.link = this.#guard(link).check(link.href).href),
      invalidateCredentials(what) {
        if (what === "all" || what === "client") delete grant.client;
        if (what === "all" || what === "tokens") delete grant.tokens;
      },
    };
  }

  /** The SSRF guard for URLs that the server chooses. A private URL must be configured by the operator, or be local like the server. */
  #guard(target: URL): Outgoing {
    const { outgoing } = this.#edge.settings;
    const local = isLoopback(this.#url.hostname) && isLoopback(target.hostname);
    const { issuer, enterprise } = this.#options;
    const named = [this.#url, issuer, enterprise?.tokenEndpoint, local && target].flatMap((one) =>
      one ? new URL(one).origin : [],
    );
    return new Outgoing({ ...outgoing, trust: [...outgoing.trust, ...named] });
  }

  readonly #fetch: FetchLike = async (address, init) => {
    const request = new Request(address, init);
    const { status, headers, body } = await this.#guard(new URL(address)).request(request.url, {
      method: request.method,
      headers: { "user-agent": "plexus", ...Object.fromEntries(request.headers) },
      ...(request.body && { body: await request.text() }),
    });
    const nonce = headers["dpop-nonce"];
    return new Response(body.length > 0 ? body.toString() : null, {
      status,
      headers: nonce ? { "dpop-nonce": String(nonce) } : {},
    });
  };
}

function registeredFor({ client }: Grant, redirect: string): boolean {
  return !client || !("redirect_uris" in client) || client.redirect_uris.includes(redirect);
}

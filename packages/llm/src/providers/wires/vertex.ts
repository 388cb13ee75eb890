import { Failure } from "../../base/failure.ts";
import type { DeploymentSpec } from "../families/deployment-spec.ts";
import type { Wire } from "../families/family.ts";
import { askToInstall, checkVersion } from "./cloud-packages.ts";
import { renewing, type Secrets } from "./credentials.ts";
import { modelAt, type OpenModel } from "./open-model.ts";

const ADVICE =
  "Set GOOGLE_APPLICATION_CREDENTIALS, run gcloud auth application-default login, or give the process a service account.";
const SCOPES = ["https://www.googleapis.com/auth/cloud-platform"];

/**
 * Opens Gemini or Claude at Vertex AI, with Google's Application Default Credentials. An `apiKey` is an express mode key for Gemini, or an
 * access token for Claude.
 */
export async function openVertex(
  spec: DeploymentSpec,
  wire: Wire,
  send: typeof fetch,
  secrets: Secrets,
): Promise<OpenModel> {
  const missing = askToInstall("vertex");
  const { createGoogleVertex, VERSION } = await import("@ai-sdk/google-vertex").catch(missing);
  checkVersion("vertex", VERSION);
  const { model, apiKey, headers, region: location = "global" } = spec;
  const base = spec.baseUrl?.replace(/\/(?:models(?:\/[^/?]+)?)?\/?$/, "");
  const settings = { location, fetch: send, ...(headers && { headers }) };
  const claude = async (token: () => Promise<string | null>, project?: string) => {
    const { createGoogleVertexAnthropic } = await import("@ai-sdk/google-vertex/anthropic").catch(
      missing,
    );
    const at = { ...(project && { project }), ...(base && { baseURL: `${base}/models` }) };
    const provider = createGoogleVertexAnthropic({ ...settings, ...at, generateAuthToken: token });
    return modelAt(provider, model);
  };
  const gemini = { ...settings, ...(base && { baseURL: base }) };
  if (apiKey && wire === "anthropic") return claude(() => Promise.resolve(apiKey), spec.project);
  if (apiKey) return modelAt(createGoogleVertex({ ...gemini, apiKey }), model);

  const { GoogleAuth } = await import("google-auth-library").catch(missing);
  const open = async () => {
    const auth = new GoogleAuth({
      scopes: SCOPES,
      ...(spec.project && { projectId: spec.project }),
    });
    const authClient = await auth.getClient();
    const project = await auth.getProjectId().catch(() => {
      throw new Failure("auth", "its credentials name no project: set GOOGLE_CLOUD_PROJECT.", {
        general: true,
      });
    });
    const token = async () => (await authClient.getAccessToken()).token ?? null;
    const own = { ...gemini, project, apiKey: "", googleAuthOptions: { authClient } };
    return {
      model:
        wire === "anthropic"
          ? await claude(token, project)
          : modelAt(createGoogleVertex(own), model),
      refresh: async () => [await token()],
    };
  };
  return renewing(open, { provider: `vertex.${wire}`, advice: ADVICE }, secrets);
}

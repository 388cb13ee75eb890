import type { DeploymentSpec } from "../families/deployment-spec.ts";
import { askToInstall, checkVersion } from "./cloud-packages.ts";
import { renewing, type Secrets } from "./credentials.ts";
import { modelAt, type OpenModel } from "./open-model.ts";

const ADVICE =
  "Set AWS_BEARER_TOKEN_BEDROCK, AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the process a role.";

/** Opens a model at Bedrock's Converse API, with an API key or else with credentials from the AWS SDK's default chain. */
export async function openBedrock(
  { model, apiKey, headers, baseUrl, region = "us-east-1" }: DeploymentSpec,
  send: typeof fetch,
  secrets: Secrets,
): Promise<OpenModel> {
  const missing = askToInstall("bedrock");
  const { createAmazonBedrock, VERSION } = await import("@ai-sdk/amazon-bedrock").catch(missing);
  checkVersion("bedrock", VERSION);
  const settings = {
    region,
    fetch: send,
    ...(headers && { headers }),
    ...(baseUrl !== undefined && { baseURL: baseUrl }),
  };
  if (apiKey) return modelAt(createAmazonBedrock({ ...settings, apiKey }), model);
  const { defaultProvider } = await import("@aws-sdk/credential-provider-node").catch(missing);
  const open = async () => {
    // Without ignoreCache, a replaced credentials file would never be read.
    const chain = defaultProvider({ ignoreCache: true, parentClientConfig: { region } });
    let credentials = await chain();
    const credentialProvider = () => Promise.resolve(credentials);
    return {
      model: modelAt(createAmazonBedrock({ ...settings, apiKey: "", credentialProvider }), model),
      async refresh() {
        credentials = await chain();
        return [credentials.accessKeyId, credentials.secretAccessKey, credentials.sessionToken];
      },
    };
  };
  return renewing(open, { provider: "amazon-bedrock", advice: ADVICE }, secrets);
}

import { findOnPath, installMissing } from "./debian.mjs";
import { Failure, say } from "./say.mjs";

/** Installs Debian's Chromium for the console's tests, if that is possible here: it takes root and apt-get. */
export async function provideBrowser() {
  if (process.env.PLEXUS_CHROMIUM || process.getuid?.() !== 0 || !findOnPath("apt-get")) return;
  try {
    await installMissing({ chromium: "chromium" });
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    say(error.message); // in CI the tests insist on a browser, and fail without one
  }
}

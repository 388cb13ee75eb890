import { configureGlobal } from "fast-check";

// Property tests without a seed of their own try the same cases in every run.
configureGlobal({ seed: Number(process.env["PLEXUS_SIM_SEED"] ?? 1) });

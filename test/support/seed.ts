import fc from "fast-check";

// Property tests without a seed of their own try the same cases in every run.
fc.configureGlobal({ seed: Number(process.env["PLEXUS_SIM_SEED"] ?? 1) });

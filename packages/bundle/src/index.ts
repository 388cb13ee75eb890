export * from "@plexus/core";
export * from "@plexus/mesh";
export type { Account } from "@plexus/mesh"; // core has a type of this name, too

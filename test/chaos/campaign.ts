/** How a campaign is run. */
export interface CampaignOptions {
  /** What is drawn is drawn from it; only the moments at which processes get their turn are not. */
  readonly seed: number;
  /** Part of the full size, 0 to 1. */
  readonly scale: number;
  /** Only these of its {@link Campaign.faults}. Default: all. */
  readonly faults?: readonly string[] | undefined;
  /** How long the faults last, for a campaign that goes by time. */
  readonly seconds?: number | undefined;
  /** The name of the one run to repeat, for a campaign that names its runs. */
  readonly only?: string | undefined;
  readonly log: (line: string) => void;
}

/** What came of it. */
export interface CampaignOutcome {
  /** Every promise held. */
  readonly ok: boolean;
  /** For a person: what was done, what came of it. */
  readonly lines: readonly string[];
  /** The same for a program. */
  readonly figures: Readonly<Record<string, unknown>>;
}

/** Breaks things on purpose and counts what became of the work. */
export interface Campaign {
  readonly summary: string;
  /** The kinds of fault that can be chosen, if any can. */
  readonly faults?: readonly string[];
  run(options: CampaignOptions): Promise<CampaignOutcome>;
}

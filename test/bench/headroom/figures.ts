/** The names of the measurements of `headroom`, which the tables of the manual read too. */
export const HEADROOM = {
  cpu: "CPU of all processes",
  decision: "mean decision",
  order: "mean order, from its bar until its fill is booked",
  saturation: "saturation",
} as const;

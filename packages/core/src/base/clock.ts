/** The source of randomness of a pure state machine. Returns a number in [0, 1). */
export type Random = () => number;

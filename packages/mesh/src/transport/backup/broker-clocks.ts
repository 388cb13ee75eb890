/** One answer with a broker's time, and the local times between which the broker has read its clock. All are in milliseconds. */
export interface ClockReading {
  readonly sentMs: number;
  readonly brokerMs: number;
  readonly receivedMs: number;
}

/**
 * Estimates how far each broker's clock is ahead of the local one (Cristian's algorithm). Clocks that may all be equal get the same offset,
 * because synchronized clocks agree more closely than round trips can measure.
 */
export function clockOffsets(brokers: readonly (readonly ClockReading[])[]): number[] {
  const common = offsetRange(brokers.flat());
  return brokers.map((readings) => {
    const { least, most } = common.least <= common.most ? common : offsetRange(readings);
    return (least + most) / 2;
  });
}

function offsetRange(readings: readonly ClockReading[]): { least: number; most: number } {
  return {
    least: Math.max(...readings.map(({ brokerMs, receivedMs }) => brokerMs - receivedMs)),
    most: Math.min(...readings.map(({ brokerMs, sentMs }) => brokerMs + 1 - sentMs)), // the broker's time is rounded down
  };
}

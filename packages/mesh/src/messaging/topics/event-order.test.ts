import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { EventOrder } from "./event-order.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const event = (seq: number, sentAt = seq, sender = "a") => ({
  seq,
  sentAt,
  sender,
  isFrom: (name: string) => name === sender,
});

function receiving(capacity = 100) {
  const got: (number | string)[] = [];
  const order = new EventOrder({
    deliver: ({ seq }) => got.push(seq),
    lose: (count) => got.push(`${count} lost`),
    capacity: () => capacity,
    afterArrivals: (work) => work(),
  });
  const send = (...numbers: number[]) => numbers.forEach((seq) => order.arrive(event(seq), "s"));
  return { order, got, send };
}

test("copies that overtake an event wait for it", () => {
  const { got, send } = receiving();
  send(1, 3, 4, 6, 3, 2, 3, 4, 5, 6);
  expect(got).toEqual([1, 2, 3, 4, 5, 6]);
  expect(vi.getTimerCount()).toBe(0);
});

test("copies of events that were sent in one microsecond are dropped", () => {
  const { order, got } = receiving();
  for (const seq of [4, 5, 4, 5]) order.arrive(event(seq, 9), "s");
  expect(got).toEqual([4, 5]);
});

test("each gap gets at least a second, and delays an event by at most two", () => {
  const { got, send } = receiving();
  send(1, 4);
  vi.advanceTimersByTime(999);
  send(5, 9, 7);
  expect(got.splice(0)).toEqual([1]);
  vi.advanceTimersByTime(1);
  expect(got.splice(0)).toEqual(["2 lost", 4, 5]);
  send(2);
  vi.advanceTimersByTime(1_000);
  expect(got).toEqual(["1 lost", 7, "1 lost", 9]);
  expect(vi.getTimerCount()).toBe(0);
});

test("a gap delays no other publisher or subject", () => {
  const { order, got, send } = receiving();
  send(1, 3);
  order.arrive(event(7, 7, "b"), "s");
  order.arrive(event(9), "t");
  expect(got).toEqual([1, 7, 9]);
});

test("no more events wait than the subscriber has room for", () => {
  const { got, send } = receiving(2);
  send(1, 3, 4, 5, 7, 8, 6);
  expect(got).toEqual([1, "1 lost", 3, 4, 5, 6, 7, 8]);
});

test("waiting events come before those of restarted numbers", () => {
  const { order, got, send } = receiving();
  send(5, 7);
  order.arrive(event(1, 100), "s");
  expect(got).toEqual([5, "1 lost", 7, 1]);
});

test("forgetting a publisher's subjects loses no waiting event", () => {
  const { order, got, send } = receiving();
  send(5, 7);
  for (let n = 0; n <= 10_000; n++) order.arrive(event(1), `${n}`);
  expect(got.filter((seq) => seq !== 1)).toEqual([5, "1 lost", 7]);
});

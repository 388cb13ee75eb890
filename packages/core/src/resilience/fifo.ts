/** A first-in, first-out queue. `pop` takes the newest item back out. */
export class Fifo<T> {
  #items: T[] = [];
  #head = 0;

  get size(): number {
    return this.#items.length - this.#head;
  }

  push(item: T): void {
    this.#items.push(item);
  }

  peek(): T | undefined {
    return this.#items[this.#head];
  }

  shift(): T | undefined {
    if (this.size === 0) return undefined;
    const item = this.#items[this.#head++];
    if (this.size === 0 || (this.#head > 1_024 && this.#head > this.size)) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }

  pop(): T | undefined {
    return this.size === 0 ? undefined : this.#items.pop();
  }

  /** Removes an item. Takes constant time for the oldest item, and linear time for the others. */
  delete(item: T): void {
    const at = this.#items.indexOf(item, this.#head);
    if (at === this.#head) this.shift();
    else if (at >= 0) this.#items.splice(at, 1);
  }
}

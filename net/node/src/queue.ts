// A first-in, first-out queue that any member can leave in constant time.

export interface Link<T> {
  readonly value: T;
  next?: Link<T>;
  previous?: Link<T>;
  isLinked: boolean;
}

export class Queue<T> {
  size = 0;
  first?: Link<T>;
  #last?: Link<T>;

  push(value: T): Link<T> {
    const link: Link<T> = { value, next: undefined, previous: this.#last, isLinked: true };
    if (this.#last) this.#last.next = link;
    else this.first = link;
    this.size++;
    return (this.#last = link);
  }

  /** Does nothing if the member has left already. */
  remove(link: Link<T>): void {
    if (!link.isLinked) return;
    const { previous, next } = link;
    if (previous) previous.next = next;
    else this.first = next;
    if (next) next.previous = previous;
    else this.#last = previous;
    link.next = link.previous = undefined;
    link.isLinked = false;
    this.size--;
  }

  shift(): T | undefined {
    const { first } = this;
    if (first) this.remove(first);
    return first?.value;
  }
}

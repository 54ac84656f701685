// Moves through a recording in real time, and holds at each caption for as long as it takes to read.

const READING_MS_PER_CHARACTER = 50;
const LONGEST_TICK_MS = 100;

export class Player {
  time = 0;
  speed = 1;
  playing = false;
  #holdMs = 0;
  #readingMs = 0;
  #request = 0;

  constructor({ onChange, onEnd }) {
    Object.assign(this, { onChange, onEnd });
  }

  load(recording, time, fastest) {
    Object.assign(this, { recording, fastest });
    this.seek(time);
  }

  get atEnd() {
    return this.time >= this.recording.end_ms;
  }

  get nextCaption() {
    return this.recording.captions.find((caption) => caption.at_ms > this.time);
  }

  seek(time) {
    this.time = Math.min(Math.max(time, this.recording.begin_ms), this.recording.end_ms);
    const captions = this.recording.captions.filter((caption) => caption.at_ms === this.time);
    this.#readingMs = captions.map((caption) => caption.text).join().length * READING_MS_PER_CHARACTER;
    this.#holdMs = this.#readingMs;
    this.onChange();
  }

  get holding() {
    return this.#holdMs > 0;
  }

  /** The part of the reading time that remains. */
  get holdLeft() {
    return this.playing && this.holding ? this.#holdMs / this.#readingMs : 0;
  }

  get holdSeconds() {
    return Math.ceil(this.#holdMs / this.speed / 1000);
  }

  release() {
    this.#holdMs = 0;
  }

  setPlaying(playing) {
    this.playing = playing;
    cancelAnimationFrame(this.#request);
    if (playing) this.#request = requestAnimationFrame((now) => this.#tick(now, now));
    if (this.recording) this.onChange();
  }

  #tick(before, now) {
    this.#request = requestAnimationFrame((next) => this.#tick(now, next));
    const elapsed = Math.min(now - before, LONGEST_TICK_MS) * this.speed;
    if (this.atEnd) {
      this.setPlaying(false);
      this.onEnd();
    } else if (this.holding) {
      this.#holdMs -= elapsed;
      this.onChange();
    } else {
      this.#advance(elapsed);
    }
  }

  #advance(elapsed) {
    const stop = Math.min(this.nextCaption?.at_ms ?? Infinity, this.recording.end_ms);
    let time = this.time;
    while (elapsed > 0 && time < stop) {
      const pace = this.recording.paceAt(time, this.fastest);
      const next = Math.min(this.recording.momentAfter(time), stop);
      [time, elapsed] = [Math.min(time + elapsed * pace, next), elapsed - (next - time) / pace];
    }
    this.seek(time);
  }
}

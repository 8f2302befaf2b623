/** An `after` for a list by id that makes it begin with the ids that have this prefix. */
export function justBefore(prefix: string): string {
  const chars = [...prefix];
  const last = chars.pop()?.codePointAt(0);
  if (!last) return '';
  return chars.join('') + String.fromCodePoint(last === 0xe000 ? 0xd7ff : last - 1, 0x10ffff);
}

import { expect, test } from 'vitest';
import { bytes, count, DAY, dayRange, duration, parseDuration, parseLifetime, percent, relative } from './format';

test('64-bit counts are exact', () => expect(count('18446744073709551615')).toBe('18,446,744,073,709,551,615'));

test('a share is never rounded to none or all', () => {
  expect([0, 1, 500_000, 999_999, 1_000_000].map((part) => percent(part, 1_000_000))).toEqual([
    '0%',
    '<0.1%',
    '50%',
    '>99.9%',
    '100%',
  ]);
  expect(percent(0, 0)).toBe('–');
});

test('sizes and times get a unit that fits', () => {
  expect([0, 1023, 1536, 2 ** 30].map(bytes)).toEqual(['0 B', '1023 B', '1.5 KiB', '1 GiB']);
  expect([0.25, 42, 1500, 90_000].map(duration)).toEqual(['0.3 ms', '42 ms', '1.5 s', '1.5 min']);
  expect([-500, -59_800, 7 * DAY - 9].map((ms) => relative(ms, 0))).toEqual(['now', '1 min ago', 'in 7 days']);
});

test('a time is read with its units', () => {
  expect(['250ms', '1h 30m', '1.5s'].map((text) => parseDuration(text, 'x'))).toEqual([250, 5_400_000, 1500]);
  for (const text of ['', '10', '-1s', '1 month']) expect(() => parseDuration(text, 'Wait')).toThrow(/^Wait/);
  expect(parseLifetime('0s', 'x')).toBe('1');
});

test('a range of days includes its last day', () =>
  expect(dayRange('2027-01-31', '2027-01-31')).toEqual({
    sinceMs: String(new Date(2027, 0, 31).getTime()),
    untilMs: String(new Date(2027, 1, 1).getTime()),
  }));

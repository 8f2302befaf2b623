/** What a terminal reports about its user. `'auto'` is the device's setting, and `''` removes the value. */
export interface Profile {
  /** A language tag such as `pt-BR`. */
  language?: string;
  /** An IANA time zone such as `Europe/Berlin`. */
  timeZone?: string;
}

/** Replaces `'auto'` with the device's current setting. */
export function resolveProfile({ language, timeZone }: Profile): Profile {
  if (language !== 'auto' && timeZone !== 'auto') return { language, timeZone };
  const device = Intl.DateTimeFormat().resolvedOptions();
  return {
    language: language === 'auto' ? (globalThis.navigator?.language ?? device.locale) : language,
    timeZone: timeZone === 'auto' ? device.timeZone : timeZone,
  };
}

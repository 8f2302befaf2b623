/** Whether a page may open this URL: its content policy allows only /mqtt, and an HTTPS page only TLS. */
export const isUsable = (url: string, page: Pick<URL, 'protocol'>) =>
  URL.canParse(url) && /^wss?:\/\/[^/]+\/mqtt$/.test(url) && (url.startsWith('wss:') || page.protocol === 'http:');

/** The usable listeners. Those on the page's host come first, because the browser reaches and trusts that host. */
export function usableListeners(urls: string[], page: Pick<URL, 'protocol' | 'hostname'>): string[] {
  const rank = (url: string) => Number(new URL(url).hostname !== page.hostname);
  return urls.filter((url) => isUsable(url, page)).sort((one, other) => rank(one) - rank(other));
}

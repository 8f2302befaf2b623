// The node's content policy permits WebSockets at /mqtt on any host, because the node cannot know which edge or proxy
// the live client will use. A document narrows that policy before it shows anything that terminals have sent. Browsers
// enforce all policies of a document together, and only a reload removes one.

let narrowed: { source: string } | undefined;

/** The narrowest source that matches a listener. A policy cannot name IPv6 addresses or names with an underscore. */
export function sourceOf(listener: string): string {
  const { protocol, hostname, port } = new URL(listener);
  const host = /^[a-z\d-]+(\.[a-z\d-]+)*$/.test(hostname) ? hostname : '*';
  return `${protocol}//${host}${port && `:${port}`}/mqtt`;
}

/** Limits connections to the API and this listener, if there is one. Only the first call has an effect. */
export function narrowPolicy(listener?: string) {
  if (narrowed) return;
  narrowed = { source: listener ? sourceOf(listener) : '' };
  const meta = document.createElement('meta');
  meta.httpEquiv = 'Content-Security-Policy';
  meta.content = `connect-src 'self' ${narrowed.source}`;
  document.head.append(meta);
}

export const permitsNoListener = () => narrowed?.source === '';

export const permits = (listener: string) => !narrowed || narrowed.source === sourceOf(listener);

// The fields that describe a server which the cluster calls.

import type { ComponentChildren } from 'preact';
import { CodeArea, Field } from './Field';

export const UrlField = ({ url, hint }: { url?: string; hint?: string }) => (
  <Field label="URL" name="url" type="url" defaultValue={url} placeholder="https://" required hint={hint} />
);

export const TrustedCas = ({ trust, hint }: { trust?: string; hint: string }) => (
  <CodeArea label="Trusted CAs" name="trust" rows={3} defaultValue={trust} hint={`In PEM. ${hint}`} />
);

export const TlsFields = ({ trust, children }: { trust?: string; children: ComponentChildren }) => (
  <details class="more">
    <summary>TLS</summary>
    <div class="stack">
      <TrustedCas trust={trust} hint="Leave empty for the system's CAs." />
      {children}
    </div>
  </details>
);

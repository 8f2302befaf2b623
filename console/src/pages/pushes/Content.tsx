import { answer, api } from '../../api/client';
import { asText, fromBase64, toHex } from '../../lib/bytes';
import { bytes } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Facts } from '../../ui/Facts';
import { Loaded } from '../../ui/Notice';

const SHOWN_CHARS = 20_000;
const SHOWN_BYTES = 256;

function preview(payload: Uint8Array): string {
  const text = asText(payload);
  if (text !== undefined) return text.length > SHOWN_CHARS ? `${text.slice(0, SHOWN_CHARS)} …` : text;
  return toHex(payload.subarray(0, SHOWN_BYTES), ' ') + (payload.length > SHOWN_BYTES ? ' …' : '');
}

export function Content({ push }: { push: string }) {
  const { app } = useSession();
  const content = usePoll(
    async (signal) => {
      const { payload, ...rest } = await answer(
        api.GET('/v1/pushes/{push}/content', { params: { path: { push }, query: { app } }, signal }),
      );
      const decoded = fromBase64(payload);
      return { ...rest, size: decoded.length, text: preview(decoded) };
    },
    [],
    0,
  );

  return (
    <Loaded from={content}>
      {({ size, text, qos, properties }) => (
        <>
          <Facts
            of={{
              Payload: [bytes(size), properties?.contentType, `QoS ${qos}`].filter(Boolean).join(' · '),
              'User properties': properties?.userProperties.map(({ name, value }) => `${name}=${value}`).join(', '),
            }}
          />
          {text && (
            <pre tabIndex={0} role="group" aria-label="Payload">
              {text}
            </pre>
          )}
        </>
      )}
    </Loaded>
  );
}

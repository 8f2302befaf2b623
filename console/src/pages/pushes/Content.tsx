import { pushContent } from '../../api/pushes';
import { fromBase64 } from '../../lib/bytes';
import { decodeContent, type Message } from '../../lib/content';
import { bytes } from '../../lib/format';
import { propertiesInWords } from '../../lib/options';
import { usePoll, type Polled } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Badge } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Previews } from '../../ui/Preview';

interface Stored {
  message: Message;
  details: string;
}

/** The message of a push, or null if the token may not see it. */
export function useContent(push: string): Polled<Stored | null> {
  const { app, may } = useSession();
  return usePoll(
    async (signal) => {
      if (!may.seePayloads) return null;
      const stored = await pushContent(app, push, signal);
      const details = [
        bytes(fromBase64(stored.payload).length),
        `QoS ${stored.qos}`,
        propertiesInWords(stored.properties),
      ];
      return { message: decodeContent(stored), details: details.filter(Boolean).join(' · ') };
    },
    [],
    0,
  );
}

export const Content = ({ from }: { from: Polled<Stored | null> }) => (
  <Card title="Message" aside={from.data?.message.template && <Badge tone="plain">Filled from tags</Badge>}>
    <Loaded from={from}>
      {(stored) =>
        stored && (
          <>
            <Previews message={stored.message} />
            <small class="foot">{stored.details}</small>
          </>
        )
      }
    </Loaded>
  </Card>
);

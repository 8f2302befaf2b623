import { pushContent } from '../../api/pushes';
import { fromBase64 } from '../../lib/bytes';
import { decodeContent } from '../../lib/content';
import { bytes } from '../../lib/format';
import { propertiesInWords } from '../../lib/options';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Loaded } from '../../ui/Notice';
import { Previews } from '../../ui/Preview';

export function Content({ push }: { push: string }) {
  const { app } = useSession();
  const content = usePoll(
    async (signal) => {
      const stored = await pushContent(app, push, signal);
      return { ...stored, message: decodeContent(stored), size: fromBase64(stored.payload).length };
    },
    [],
    0,
  );

  return (
    <Card title="Message">
      <Loaded from={content}>
        {({ message, size, qos, properties }) => (
          <>
            <Previews message={message} />
            <small class="foot">
              {[bytes(size), `QoS ${qos}`, propertiesInWords(properties)].filter(Boolean).join(' · ')}
            </small>
          </>
        )}
      </Loaded>
    </Card>
  );
}

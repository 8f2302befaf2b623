import type { PushNotification, PushText } from '../api/types';
import { fromBase64, toHex } from '../lib/bytes';
import { byLanguage, isEmptyText, type Message, type Translated } from '../lib/content';
import { formatLabels } from '../lib/labels';
import { languageName } from '../lib/language';
import { levelName } from '../lib/notification';
import { useSession } from '../lib/session';
import { visible } from '../lib/text';
import { Icon } from './Icon';

const SHOWN_CHARS = 20_000;
const SHOWN_BYTES = 256;

function excerpt({ text = '', payload }: PushText): string {
  if (!payload) return text.length > SHOWN_CHARS ? `${text.slice(0, SHOWN_CHARS)} …` : text;
  const binary = fromBase64(payload.slice(0, 4 * SHOWN_BYTES));
  return toHex(binary.subarray(0, SHOWN_BYTES), ' ') + (binary.length > SHOWN_BYTES ? ' …' : '');
}

interface Props {
  text: PushText;
  /** The default notification, which supplies what a translation leaves out. */
  base?: PushNotification;
  /** The name of the text's language, if the push has several. */
  caption?: string;
}

/** A message as a terminal gets it. Links and images are only named, because the console contacts no other host. */
export function Preview({ text, base, caption }: Props) {
  const { app } = useSession();
  const { notification } = text;
  if (!notification)
    return (
      <div>
        {caption && <small>{caption}</small>}
        <pre tabIndex={0} role="group" aria-label="Content">
          {isEmptyText(text) ? <span class="muted">Empty message</span> : excerpt(text)}
        </pre>
      </div>
    );

  const details = {
    Opens: notification.link || base?.link,
    Image: notification.image || base?.image,
    Data: formatLabels({ ...base?.data, ...notification.data }),
    Badge: (notification.badge ?? base?.badge)?.toString(),
    Sound: notification.sound || base?.sound,
    Channel: notification.channel || base?.channel,
    Thread: notification.thread || base?.thread,
    Interruption: levelName(notification.interruption ?? base?.interruption),
  };
  return (
    <div class="notification">
      <small class="row">
        <Icon name="bell" />
        {caption ? `${app} · ${caption}` : app}
      </small>
      <strong dir="auto">{notification.title || <span class="muted">No title yet</span>}</strong>
      {notification.body && <p dir="auto">{notification.body}</p>}
      {notification.actions?.map(({ title, link }, index) => (
        <small key={index}>
          Button: <bdi>{title}</bdi>
          {link && `, opens ${visible(link)}`}
        </small>
      ))}
      {Object.entries(details).map(
        ([name, value]) =>
          value && (
            <small key={name}>
              {name}: {visible(value)}
            </small>
          ),
      )}
    </div>
  );
}

/** A message in each of its variants and languages. */
export function Previews({ message }: { message: Message }) {
  if (!message.variants?.length) return <Translations message={message} />;
  return (
    <div class="previews">
      {message.variants.map(({ name, percent, holdout, text, texts }) => (
        <div key={name} class="variant" role="group" aria-label={`Variant ${name}`}>
          <p>
            <strong>Variant {name}</strong> <span class="muted">{percent}% of users</span>
          </p>
          {holdout ? (
            <p class="notification muted">Held out: these users get nothing.</p>
          ) : (
            <Translations message={text ? { ...text, texts } : message} />
          )}
        </div>
      ))}
    </div>
  );
}

function Translations({ message }: { message: Translated }) {
  const texts = byLanguage(message);
  return (
    <div class="previews">
      {texts.map(([language, text]) => (
        <Preview
          key={language}
          text={text}
          base={message.notification}
          caption={texts.length > 1 ? languageName(language) : undefined}
        />
      ))}
    </div>
  );
}

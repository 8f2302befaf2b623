import { toBase64 } from '../../lib/bytes';
import { bytes } from '../../lib/format';
import { useTask } from '../../lib/hooks';
import { NOTIFICATION_TOPIC } from '../../lib/notification';
import { propertiesInWords } from '../../lib/options';
import { Card } from '../../ui/Card';
import { Field, Labelled, Segments, TextArea } from '../../ui/Field';
import { Failure, Notice } from '../../ui/Notice';
import { bindings, type Edit, type WakeSupport } from './draft';
import { bindText, Languages, type TextEdit } from './Languages';
import { Personal } from './Personal';
import { Platform } from './Platform';
import { jsonProblem } from './request';
import { Waking } from './Waking';

const FORMATS = [
  ['notification', 'Notification'],
  ['text', 'Text'],
  ['json', 'JSON'],
  ['file', 'File'],
] as const;

/** No request is larger. The cluster checks the size of smaller files. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;

export function Message(props: TextEdit & { support?: WakeSupport }) {
  const { draft, edit } = props;
  const { format, properties } = draft;
  const { field } = bindings(props);
  const isNotification = format === 'notification';

  return (
    <Card title="Message" aside={<Segments label="Format" options={FORMATS} {...field('format')} />}>
      {format === 'file' ? (
        <FilePayload {...props} />
      ) : (
        <>
          <Languages {...props} />
          {isNotification ? <NotificationFields {...props} /> : <TextPayload {...props} />}
        </>
      )}
      <Personal {...props} />
      <Waking {...props} />
      <div class="fields">
        <Field
          label="Topic"
          required={!isNotification}
          placeholder={isNotification ? NOTIFICATION_TOPIC : 'news/today'}
          {...field('topic')}
        />
        {isNotification && (
          <Field
            label="Data"
            placeholder={draft.texts[0]!.data || 'JSON, for the application'}
            {...bindText(props, 'data')}
          />
        )}
      </div>
      {isNotification && <Platform {...props} />}
      {properties && (
        <Notice tone="plain">
          Copied properties: {propertiesInWords(properties)}
          <button type="button" class="small" onClick={() => edit({ properties: undefined })}>
            Remove them
          </button>
        </Notice>
      )}
    </Card>
  );
}

function NotificationFields(props: TextEdit) {
  const { link, image } = props.draft.texts[0]!;
  const prose = { dir: 'auto', lang: props.text.language, spellcheck: true } as const;
  return (
    <>
      <Field label="Title" {...prose} {...bindText(props, 'title')} />
      <TextArea label="Body" rows={2} {...prose} {...bindText(props, 'body')} />
      <div class="fields">
        <Field label="Link" type="url" placeholder={link || 'https://'} {...bindText(props, 'link')} />
        <Field label="Image" type="url" placeholder={image || 'https://'} {...bindText(props, 'image')} />
      </div>
    </>
  );
}

function TextPayload(props: TextEdit) {
  const { payload } = props.text;
  const problem = props.draft.format === 'json' && payload ? jsonProblem(payload) : undefined;
  return (
    <TextArea
      label="Payload"
      hint={problem ?? bytes(new TextEncoder().encode(payload).length)}
      class="mono"
      rows={5}
      spellcheck={false}
      aria-invalid={!!problem}
      {...bindText(props, 'payload')}
    />
  );
}

function FilePayload({ draft, edit }: Edit) {
  const reading = useTask();

  async function read(file: File | undefined): Promise<void> {
    edit({ file: undefined });
    if (!file) return;
    const { name, type, size } = file;
    if (size > FILE_BYTES_MAX)
      throw new Error(`The file is too large for a push (${bytes(size)}). Send a link to the file instead.`);
    edit({ file: { name, type, size, base64: toBase64(new Uint8Array(await file.arrayBuffer())) } });
  }

  return (
    <>
      <Labelled label="Payload" hint={draft.file && `${draft.file.name}, ${bytes(draft.file.size)}`}>
        {(control) => (
          <input
            {...control}
            type="file"
            onChange={({ currentTarget }) => reading.run(() => read(currentTarget.files?.[0]))}
          />
        )}
      </Labelled>
      <Failure error={reading.error} />
    </>
  );
}

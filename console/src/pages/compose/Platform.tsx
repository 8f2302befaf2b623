import { useState } from 'preact/hooks';
import { INTERRUPTIONS } from '../../lib/notification';
import { Field, Select } from '../../ui/Field';
import { IconButton } from '../../ui/Icon';
import { NO_BUTTON, type ButtonDraft } from './draft';
import { bindText, editText, type TextEdit } from './Languages';

const BUTTONS_MAX = 3;

export function Platform(props: TextEdit) {
  const { draft, text } = props;
  const { badge, sound, channel, thread, interruption, buttons } = draft.texts[0]!;
  const [startsOpen] = useState(!!(badge || sound || channel || thread || interruption || buttons.length));
  return (
    <details class="more" open={startsOpen}>
      <summary>Buttons, badge and sound</summary>
      <div class="stack">
        <Buttons {...props} />
        <div class="fields">
          <Field
            label="Badge"
            placeholder={badge || 'Unchanged'}
            hint="The number on the app's icon. 0 removes it."
            {...bindText(props, 'badge')}
          />
          <Field
            label="Sound"
            placeholder={sound || 'Default'}
            hint="A sound file in the app, or none."
            suggestions={['none']}
            {...bindText(props, 'sound')}
          />
          <Field
            label="Android channel"
            placeholder={channel}
            hint="One that the app has created."
            {...bindText(props, 'channel')}
          />
          <Field
            label="Thread"
            placeholder={thread}
            hint="Notifications of one thread are grouped."
            {...bindText(props, 'thread')}
          />
          <Select
            label="Interruption"
            options={[['', text.language ? 'As in the default text' : 'Default'], ...INTERRUPTIONS]}
            {...bindText(props, 'interruption')}
          />
        </div>
      </div>
    </details>
  );
}

/** The default text decides which buttons there are. A translation gives them other labels and links. */
function Buttons(props: TextEdit) {
  const { draft, edit, text } = props;
  const { buttons } = draft.texts[0]!;
  const isDefault = !text.language;
  const own = buttons.map((_, index) => text.buttons[index] ?? NO_BUTTON);
  const bind = (index: number, name: keyof ButtonDraft) => ({
    value: own[index]![name],
    onValue: (value: string) => editText(props, { buttons: own.with(index, { ...own[index]!, [name]: value }) }),
  });
  const remove = (index: number) =>
    edit({ texts: draft.texts.map((text) => ({ ...text, buttons: text.buttons.toSpliced(index, 1) })) });

  return (
    <>
      {buttons.map(({ title, link }, index) => (
        <div key={index} class="stage" role="group" aria-label={`Button ${index + 1}`}>
          {isDefault && <Field label="Button id" {...bind(index, 'id')} />}
          <Field label="Button label" dir="auto" placeholder={title} {...bind(index, 'title')} />
          <Field label="Button link" placeholder={link || "The notification's"} {...bind(index, 'link')} />
          {isDefault && <IconButton icon="close" label={`Remove button ${index + 1}`} onClick={() => remove(index)} />}
        </div>
      ))}
      {isDefault && buttons.length < BUTTONS_MAX && (
        <div class="row">
          <button type="button" class="small" onClick={() => editText(props, { buttons: [...buttons, NO_BUTTON] })}>
            Add button
          </button>
        </div>
      )}
    </>
  );
}

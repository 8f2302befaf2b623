import { useRef } from 'preact/hooks';
import { useTask } from '../../lib/hooks';
import { languageName, parseLanguage } from '../../lib/language';
import { Segments } from '../../ui/Field';
import { IconButton } from '../../ui/Icon';
import { Failure } from '../../ui/Notice';
import { NO_TEXT, type Edit, type TextDraft } from './draft';

export interface TextEdit extends Edit {
  /** The text that is being edited. */
  text: TextDraft;
  onLanguage: (language: string) => void;
}

export const editText = ({ draft, edit, text }: TextEdit, changes: Partial<TextDraft>) =>
  edit({ texts: draft.texts.with(draft.texts.indexOf(text), { ...text, ...changes }) });

export const bindText = (props: TextEdit, name: Exclude<keyof TextDraft, 'buttons'>) => ({
  value: props.text[name],
  onValue: (value: string) => editText(props, { [name]: value }),
});

export function Languages({ draft: { texts }, edit, text, onLanguage }: TextEdit) {
  const input = useRef<HTMLInputElement>(null);
  const task = useTask();

  async function add(): Promise<void> {
    const language = parseLanguage(input.current!.value);
    if (!texts.some((text) => text.language === language)) edit({ texts: [...texts, { ...NO_TEXT, language }] });
    onLanguage(language);
    input.current!.value = '';
  }

  function remove(): void {
    edit({ texts: texts.filter((other) => other !== text) });
    input.current!.focus();
  }

  function onKeyDown(event: KeyboardEvent): void {
    if (event.key !== 'Enter') return;
    // Enter would submit the whole draft.
    event.preventDefault();
    void task.run(add);
  }

  return (
    <>
      <div class="row languages">
        <Segments
          label="Language"
          options={texts.map(({ language }) => [language, languageName(language)])}
          value={text.language}
          onValue={onLanguage}
        />
        {text.language && <IconButton icon="close" label={`Remove ${languageName(text.language)}`} onClick={remove} />}
        <div class="joined">
          <input
            ref={input}
            class="small"
            aria-label="Language tag"
            placeholder="es or pt-BR"
            autocapitalize="off"
            spellcheck={false}
            onKeyDown={onKeyDown}
          />
          <button type="button" class="small" onClick={() => task.run(add)}>
            Add language
          </button>
        </div>
      </div>
      <Failure error={task.error} />
    </>
  );
}

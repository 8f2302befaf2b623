import { render } from 'preact';
import { applyTheme } from './lib/theme';
import { Console } from './shell/Console';
import 'uplot/dist/uPlot.min.css';
import './styles/base.css';
import './styles/shell.css';
import './styles/controls.css';
import './styles/content.css';
import './styles/table.css';
import './styles/figures.css';
import './styles/compose.css';

applyTheme();
render(<Console />, document.getElementById('console')!);

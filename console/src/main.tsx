import { render } from 'preact';
import { watchLogin } from './api/token';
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
import './styles/tools.css';

applyTheme();
watchLogin();
render(<Console />, document.getElementById('console')!);

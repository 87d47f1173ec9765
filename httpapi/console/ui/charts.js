// Line charts and the timeline of holders.
import { $, dateTime, duration, element, outcome, printable, setText } from './render.js';
import { tokenLink } from './view.js';

const rounded = (n) => n.toLocaleString('en', { maximumSignificantDigits: 3 });

// chart draws series, given as {name: values}. An undefined value leaves a gap.
export function chart(figure, unit, series) {
  const peak = Math.max(1, ...Object.values(series).flat().filter(Boolean));
  const top = [1, 2, 5, 10].map((step) => step * 10 ** Math.floor(Math.log10(peak))).find((n) => n >= peak);
  setText(figure.querySelector('.scale'), rounded(top) + unit);
  Object.entries(series).forEach(([name, values], n) => {
    const point = (value, i) => `${100 * i / (values.length - 1)} ${100 - 100 * value / top}`;
    const line = values.map((value, i) => {
      if (value === undefined) return '';
      return values[i - 1] === undefined ? `M${point(value, i)}h0` : `L${point(value, i)}`;
    });
    figure.querySelector(`path.series${n}`).setAttribute('d', line.join(''));
    const last = values.at(-1);
    setText(figure.querySelector(`span.series${n}`), `${name} ${last === undefined ? '–' : rounded(last) + unit}`);
  });
}

// timeline draws one lane per holder and one bar per grant. Grants have a start in Unix milliseconds, and a length
// if that is known.
export function timeline(grants, now) {
  const start = Math.min(now - 1, ...grants.map((g) => g.start));
  const span = Math.max(now, ...grants.map((g) => g.start + (g.length ?? 0))) - start;
  const lanes = new Map();
  for (const g of grants.toReversed()) {
    if (!lanes.has(g.holder)) lanes.set(g.holder, element('div'));
    const title = printable(`${g.holder}: token ${g.token}, ${g.length === undefined ? '' : `${duration(g.length)}, `}`
      + outcome(g.state) + (g.result ? `, run: ${g.result}` : ''));
    const bar = element('a', '', { className: g.run ? `${g.state} succeeded` : g.state, title, href: tokenLink(g.token)[1], tabIndex: -1 });
    bar.style.left = `${100 * (g.start - start) / span}%`;
    bar.style.width = `${100 * (g.length ?? 0) / span}%`;
    lanes.get(g.holder).append(bar);
  }
  $('timeline').replaceChildren(...[...lanes].flatMap(([holder, lane]) => [element('span', holder), lane]));
  setText($('since'), `${dateTime(new Date(start).toISOString())} UTC`);
}

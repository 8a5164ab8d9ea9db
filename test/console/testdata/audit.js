// Lists what is wrong with the page as it is rendered now. The limits are those of WCAG 2.2, level AA.
(() => {
  const faults = [];
  const fault = (what, e) => faults.push(what + ": " + e.outerHTML.slice(0, 120));
  const shown = selector => [...document.querySelectorAll(selector)].filter(e => e.checkVisibility());

  if (document.scripts.length) fault("a script", document.scripts[0]);
  if (!document.styleSheets[0]?.cssRules.length) faults.push("no style sheet");
  if (document.documentElement.scrollWidth > document.documentElement.clientWidth) faults.push("the page scrolls sideways");
  if (innerWidth < 700) for (const e of shown(".scroll, .sheet")) if (e.scrollWidth > e.clientWidth + 1) fault("wider than the screen", e);
  for (const tag of ["main", "h1"]) if (shown(tag).length != 1) faults.push("not exactly one " + tag);
  for (const e of shown("section, table")) if (!document.getElementById(e.getAttribute("aria-labelledby"))) fault("no label", e);
  for (const e of shown("table")) if (!e.querySelector("thead th[scope=col]") || e.querySelector("thead th:empty")) fault("no headers", e);
  for (const e of shown("input, select")) if (!e.labels.length && !e.ariaLabel) fault("no label", e);
  for (const e of shown("svg")) if (!e.ariaHidden && !(e.role == "img" && e.ariaLabel)) fault("no label", e);
  for (const e of shown("a:not(.skip), button, input, select, summary")) if (e.getBoundingClientRect().height < 24) fault("lower than 24 px", e);

  const rgba = color => color.match(/[\d.]+/g).map(Number);
  const luminance = color => {
    const [r, g, b] = rgba(color).map(v => (v /= 255) <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  const background = e => {
    const color = getComputedStyle(e).backgroundColor;
    return rgba(color)[3] === 0 ? background(e.parentElement) : color;
  };
  for (const e of shown("body *")) {
    if (![...e.childNodes].some(n => n.nodeType == Node.TEXT_NODE && n.data.trim())) continue;
    const ratio = luminance(getComputedStyle(e).color) / luminance(background(e));
    if (Math.max(ratio, 1 / ratio) < 4.5) fault("contrast below 4.5", e);
  }
  return faults;
})()

// Draws the plots from the data in the page, and redraws them whenever the width or the colours change.
const data = JSON.parse(document.getElementById("data").textContent);
const tip = document.getElementById("tip");
const HEIGHT = 240;
const MARGIN = { left: 30, right: 8, top: 20, bottom: 20 };
// Events that are closer together than this share a label.
const LABEL = 14;

const all = (key) => data.variants.flatMap((variant) => variant[key]).filter((value) => value !== null);
const top = Math.max(50, Math.ceil(Math.max(0, ...all("high")) / 25) * 25);
const last = Math.max(60, ...data.variants.map((variant) => variant.at.at(-1) ?? 0));
const most = Math.max(1, ...data.variants.flatMap((variant) => variant.bundles.map((row) => Math.max(0, ...row))));

const escape = (text) => text.replace(/[&<>"]/g, (char) => `&#${char.charCodeAt(0)};`);
const time = (seconds) => {
  const minutes = Math.round(seconds / 60);
  return `${Math.floor(minutes / 60)}:${String(minutes % 60).padStart(2, "0")}`;
};
// Up to this many lines get distinct colours. With more, all have the same colour.
const COLOURS = ["#2f6fde", "#d99a00", "#12a07c", "#c45fa0", "#3fb3e0", "#8a63d2", "#87942f", "#8b8f98"];
const colour = (index, count) => (count <= COLOURS.length ? COLOURS[index] : "var(--accent)");
// Up to this many strips have a label each.
const NAMED = 12;
// Tick intervals of the time axis, in minutes. The smallest one that fits is used.
const STEPS = [5, 10, 15, 30, 60, 120, 240, 360, 720, 1440, 10080];

function show(text, event) {
  tip.textContent = text;
  tip.hidden = false;
  const { width, height } = tip.getBoundingClientRect();
  const left = Math.min(event.clientX + 14, innerWidth - width - 8);
  const above = event.clientY - height - 12;
  tip.style.left = `${Math.max(8, left)}px`;
  tip.style.top = `${above > 8 ? above : event.clientY + 18}px`;
}
const hide = () => { tip.hidden = true; };

// A path through all points that have a value.
function path(at, values, x, y) {
  let known = false;
  return values.map((value, index) => {
    const command = value === null ? "" : `${known ? "L" : "M"}${x(at[index]).toFixed(1)} ${y(value).toFixed(1)}`;
    known = value !== null;
    return command;
  }).join("");
}

function chart(variant, width) {
  const right = width - MARGIN.right;
  const x = (at) => MARGIN.left + (at / last) * (right - MARGIN.left);
  const y = (points) => HEIGHT - MARGIN.bottom - (points / top) * (HEIGHT - MARGIN.bottom - MARGIN.top);
  const parts = [];
  for (let points = 0; points <= top; points += top > 150 ? 50 : 25) {
    parts.push(`<line class="grid" x1="${MARGIN.left}" x2="${right}" y1="${y(points)}" y2="${y(points)}"/>`);
    parts.push(`<text x="${MARGIN.left - 5}" y="${y(points) + 4}" text-anchor="end">${points}</text>`);
  }
  const step = 60 * (STEPS.find((minutes) => (last / 60 / minutes) * 55 < width) ?? STEPS.at(-1));
  for (let at = 0; at <= last; at += step) {
    const anchor = at === 0 ? "start" : x(at) > right - 15 ? "end" : "middle";
    parts.push(`<text x="${x(at)}" y="${HEIGHT - 4}" text-anchor="${anchor}">${time(at)}</text>`);
  }
  if (variant.broker_count > COLOURS.length) {
    const known = variant.at.map((at, index) => [at, index]).filter(([, index]) => variant.low[index] !== null);
    const edge = (values) => known.map(([at, index]) => `${x(at).toFixed(1)},${y(values[index]).toFixed(1)}`);
    parts.push(`<polygon class="band" points="${[...edge(variant.high), ...edge(variant.low).reverse()].join(" ")}"/>`);
  }
  const labels = [];
  let label = null;
  data.events.forEach((event, index) => {
    for (const kind of ["event", "event-hit"]) {
      parts.push(`<line class="${kind}" data-event="${index}" x1="${x(event.at_s)}" x2="${x(event.at_s)}" y1="${MARGIN.top}" y2="${HEIGHT - MARGIN.bottom}"/>`);
    }
    if (label !== null && x(event.at_s) - label.x < LABEL) label.to = index + 1;
    else labels.push((label = { x: x(event.at_s), from: index + 1, to: index + 1 }));
  });
  for (const { x, from, to } of labels) {
    parts.push(`<text class="number" x="${x}" y="${MARGIN.top - 6}" text-anchor="middle">${from === to ? from : `${from}–${to}`}</text>`);
  }
  const opacity = variant.brokers.length <= COLOURS.length ? 1 : Math.max(0.15, 6 / variant.brokers.length);
  variant.points.forEach((points, index) => {
    const stroke = colour(index, variant.brokers.length);
    parts.push(`<path class="broker" style="stroke:${stroke};opacity:${opacity}" d="${path(variant.at, points, x, y)}"/>`);
  });
  parts.push(`<path class="mean" d="${path(variant.at, variant.mean, x, y)}"/>`);
  variant.marks.forEach((mark, index) => {
    const radius = Math.min(9, 3.5 + Math.sqrt(mark.share));
    const kind = mark.wrong > 0 ? "move wrong" : "move";
    parts.push(`<circle class="${kind}" data-move="${index}" cx="${x(mark.at).toFixed(1)}" cy="${y(mark.points ?? 0).toFixed(1)}" r="${radius.toFixed(1)}"/>`);
  });
  const title = `Load of each broker over time with ${escape(variant.name)}`;
  return `<svg viewBox="0 0 ${width} ${HEIGHT}" height="${HEIGHT}" role="img" aria-label="${title}">${parts.join("")}</svg>`;
}

function describe(mark) {
  const bundles = mark.bundles === 1 ? "1 bundle" : `${mark.bundles} bundles`;
  const wrong = mark.wrong > 0 ? `\nThat made ${mark.to} hotter than ${mark.from} had been.` : "";
  return `Round ${mark.round}, ${time(mark.at)}: ${bundles} with ${mark.share} % of all traffic from ${mark.from} to ${mark.to}, because ${mark.because || "the strategy gives no reason"}.${wrong}`;
}

// Describes the line nearest to the pointer.
function nearest(variant, svg, event) {
  const box = svg.getBoundingClientRect();
  const inside = (event.clientX - box.left - MARGIN.left) / (box.width - MARGIN.left - MARGIN.right);
  const index = Math.max(0, variant.at.findLastIndex((begun) => begun <= inside * last));
  const height = HEIGHT - MARGIN.bottom - MARGIN.top;
  const points = ((HEIGHT - MARGIN.bottom - (event.clientY - box.top)) / height) * top;
  let found = null;
  variant.points.forEach((row, broker) => {
    const value = row[index];
    if (value !== null && (found === null || Math.abs(value - points) < Math.abs(found.value - points))) {
      found = { broker, value };
    }
  });
  if (found === null) return null;
  const range = `all from ${variant.low[index]} to ${variant.high[index]} points`;
  return `${time(variant.at[index])}  ${variant.brokers[found.broker]}: ${found.value} points, ${variant.bundles[found.broker][index]} bundles\n${range}`;
}

function heat(variant, canvas, width) {
  const rows = variant.bundles;
  const named = rows.length <= NAMED;
  // A named row has its label above its strip.
  const label = named ? 16 : 0;
  const row = named ? label + 11 : Math.max(3, Math.floor(200 / rows.length));
  const scale = devicePixelRatio || 1;
  canvas.width = width * scale;
  canvas.height = row * rows.length * scale;
  canvas.style.height = `${row * rows.length}px`;
  const style = getComputedStyle(document.documentElement);
  const ink = style.getPropertyValue("--heat");
  const context = canvas.getContext("2d");
  context.scale(scale, scale);
  const room = width - MARGIN.left - MARGIN.right;
  rows.forEach((counts, broker) => counts.forEach((count, index) => {
    if (count === null) return;
    const from = Math.round(MARGIN.left + (variant.at[index] / last) * room);
    const to = Math.round(MARGIN.left + ((variant.at[index + 1] ?? last) / last) * room);
    // A segment narrower than a pixel would darken its neighbour.
    if (to <= from) return;
    context.fillStyle = `rgba(${ink}, ${0.05 + (0.95 * count) / most})`;
    context.fillRect(from, broker * row + label, to - from, row - label - (row > 5 ? 1 : 0));
  }));
  if (named) {
    context.font = "11px system-ui, sans-serif";
    context.fillStyle = style.getPropertyValue("--faint");
    rows.forEach((counts, broker) => {
      const known = counts.filter((count) => count !== null);
      const range = known.length === 0 ? "never runs" : `${known[0]} at the start, ${known.at(-1)} at the end`;
      context.fillText(`${variant.brokers[broker]}: ${range}`, MARGIN.left, broker * row + 12, room);
    });
  }
  canvas.onpointermove = (event) => {
    const box = canvas.getBoundingClientRect();
    const at = ((event.clientX - box.left - MARGIN.left) / room) * last;
    const index = variant.at.findLastIndex((begun) => begun <= at);
    const broker = Math.floor((event.clientY - box.top) / row);
    const count = rows[broker]?.[index];
    if (count === undefined || count === null) hide();
    else show(`${time(variant.at[index])}  ${variant.brokers[broker]}: ${count} bundles`, event);
  };
  canvas.onpointerleave = hide;
}

// The caption of the bundle strips, with their colour scale.
function caption({ brokers }) {
  const order = brokers.length <= NAMED ? "" : `<span>one row each, from ${escape(brokers[0])} down to ${escape(brokers.at(-1))}</span>`;
  return `<div class="legend strips"><b>Bundles on each broker</b><span>0 <i class="scale"></i>${most}</span><span>blank: not running</span>${order}</div>`;
}

function draw() {
  const plots = document.getElementById("plots");
  plots.replaceChildren(...data.variants.map((variant) => {
    const card = document.createElement("div");
    card.className = "plot";
    const few = variant.brokers.length <= COLOURS.length;
    const legend = few
      ? variant.brokers.map((name, index) => `<span><i style="background:${colour(index, variant.brokers.length)}"></i>${escape(name)}</span>`).join("")
      : `<span>${variant.brokers.length} of ${variant.broker_count} brokers are drawn; the shaded area spans all of them</span>`;
    card.innerHTML = `<h3>${escape(variant.name)}</h3><div class="legend">${legend}</div><div class="chart"></div>${caption(variant)}<canvas role="img" aria-label="Bundles of each broker over time"></canvas>`;
    return card;
  }));
  data.variants.forEach((variant, index) => {
    const card = plots.children[index];
    const holder = card.querySelector(".chart");
    const width = holder.clientWidth;
    holder.innerHTML = chart(variant, width);
    const svg = holder.firstChild;
    const tell = (event) => {
      const { move, event: happened } = event.target.dataset;
      const text = move !== undefined ? describe(variant.marks[move])
        : happened !== undefined ? `${time(data.events[happened].at_s)}  ${data.events[happened].text}`
          : nearest(variant, svg, event);
      if (text === null) hide();
      else show(text, event);
    };
    // Handles both touch and mouse input.
    for (const kind of ["pointerdown", "pointermove"]) svg.addEventListener(kind, tell);
    svg.addEventListener("pointerleave", hide);
    heat(variant, card.querySelector("canvas"), width);
  });
}

draw();
addEventListener("resize", draw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);

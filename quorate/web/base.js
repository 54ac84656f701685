// What all pages share: elements whose text stays text, requests with the token, the theme.

/** An HTML element. Strings among the children become text. `onclick` and the like take functions. */
export function el(tag, attributes = {}, ...children) {
  return build(document.createElement(tag), attributes, children);
}

/** An SVG element, built like `el`. */
export function svg(tag, attributes = {}, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** Replaces a node's children. Arrays are flattened; null, undefined and false are left out. */
export function fill(node, ...children) {
  node.replaceChildren(...children.flat(Infinity).filter(isPresent));
  return node;
}

function isPresent(value) {
  return value !== null && value !== undefined && value !== false;
}

function build(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (!isPresent(value)) continue;
    if (name.startsWith("on")) {
      node.addEventListener(name.slice(2), value);
    } else if (name === "style") {
      // The content security policy forbids the style attribute.
      for (const [property, setting] of Object.entries(value)) node.style.setProperty(property, setting);
    } else {
      node.setAttribute(name, value === true ? "" : value);
    }
  }
  return fill(node, children);
}

/** A failed request. `status` is 0 if the server did not respond. */
export class ApiError extends Error {
  constructor(details, status) {
    super(details.what);
    this.details = details;
    this.status = status;
  }
}

/** Shows an Error, or the server's description of one: what, where, why, what to do. */
export function errorBox(error) {
  const { what, where, why, what_to_do } = error.details ?? error;
  const lines = [["Where", where], ["Why", why], ["What to do", what_to_do]].filter(([, text]) => text);
  return el("div", { class: "error", role: "alert" },
    el("b", {}, what ?? error.message),
    lines.map(([title, text]) => el("p", {}, `${title}: ${text}`)));
}

export function get(name, query = {}, signal) {
  const given = Object.entries(query).filter(([, value]) => isPresent(value));
  return request(`${name}?${new URLSearchParams(given)}`, { signal });
}

export function post(name, body = {}, signal) {
  return request(name, { method: "POST", body: JSON.stringify(body), signal });
}

async function request(path, options) {
  const headers = { "X-Quorate-Token": localStorage.getItem("token") ?? "" };
  let response;
  try {
    response = await fetch(`/api/${path}`, { ...options, headers });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    const what = "The command that serves this page does not respond.";
    throw new ApiError({ what, what_to_do: "start it again" }, 0);
  }
  if (response.ok) return response.json();
  if (response.status === 401) askForToken();
  const result = await response.json().catch(() => ({}));
  throw new ApiError(result.error ?? { what: `The request failed with status ${response.status}.` }, response.status);
}

function askForToken() {
  if (document.getElementById("token-dialog")) return;
  const input = el("input", { type: "password", class: "spread", "aria-label": "Token", autocomplete: "off" });
  const onsubmit = (event) => {
    event.preventDefault();
    localStorage.setItem("token", encodeURIComponent(input.value.trim()));
    location.reload();
  };
  const dialog = el("dialog", { id: "token-dialog", onclose: () => dialog.remove() },
    el("h1", {}, "This page needs its token"),
    el("p", {}, "Each start of the command writes a new token to a file and prints its name. Paste the token here."),
    el("form", { class: "row", onsubmit }, input, el("button", { class: "main" }, "Open")));
  document.body.append(dialog);
  dialog.showModal();
}

/** Moves the token out of the address. Unlike a cookie, local storage belongs to one port. */
function takeToken() {
  const found = location.hash.match(/^#token=([\w-]+)&?(.*)$/);
  if (!found) return;
  localStorage.setItem("token", found[1]);
  history.replaceState(null, "", found[2] ? `#${found[2]}` : location.pathname);
}

/** The data of an exported page, or null on a served page. */
export function embeddedData() {
  return JSON.parse(document.getElementById("embedded-data")?.textContent ?? "null");
}

/** A button that switches between light and dark. */
export function themeButton() {
  const onclick = () => {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    localStorage.setItem("theme", (localStorage.getItem("theme") ?? system) === "dark" ? "light" : "dark");
    applyTheme();
  };
  return el("button", { onclick, title: "Light or dark", "aria-label": "Light or dark" }, "◐");
}

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "system";
}

takeToken();
addEventListener("hashchange", takeToken);
applyTheme();

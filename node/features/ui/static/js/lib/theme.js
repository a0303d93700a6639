// Applies the theme that the user has chosen.

const THEME = "pgctl.theme"; // unset: follow the operating system
const root = document.documentElement;
root.dataset.theme = localStorage.getItem(THEME) ?? "";

export function toggleTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (root.dataset.theme || system) === "dark" ? "light" : "dark";
  root.dataset.theme = next === system ? "" : next;
  localStorage.setItem(THEME, root.dataset.theme);
}

// Shows a table that is wider than the page as a list of rows, in which each cell has its column's title.
function fitTables() {
  for (const table of document.querySelectorAll("article table.docutils")) {
    table.classList.remove("stacked");
    if (!table.tHead || table.offsetWidth <= table.parentElement.clientWidth) continue;
    const titles = [...table.tHead.rows[0].cells].map((cell) => cell.textContent.trim());
    for (const cell of table.querySelectorAll("td")) cell.dataset.title = titles[cell.cellIndex];
    table.classList.add("stacked");
  }
}

// A search result for a key or a message names its table row.
function showRow() {
  const title = new URLSearchParams(location.search).get("row");
  const cells = [...document.querySelectorAll(":target td:first-child")];
  const row = cells.find((cell) => cell.textContent.trim() === title)?.parentElement;
  row?.classList.add("search-result");
  row?.scrollIntoView({ block: "center", behavior: "instant" });
}

fitTables();
let fittedWidth = innerWidth; // scrolling on a phone changes the height
addEventListener("resize", () => {
  if (innerWidth !== fittedWidth) fitTables();
  fittedWidth = innerWidth;
});
addEventListener("load", () => requestAnimationFrame(showRow));

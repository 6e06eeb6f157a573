// Shows the present state, once a second while the page is visible.
const state = document.getElementById("state");
const silence = document.getElementById("silence");
let shown = "";
let seen = new Date();

async function refresh() {
  try {
    const answer = await fetch("state");
    const text = await answer.text();
    if (!answer.ok) throw new Error(text);
    // The server has escaped all names.
    if (text !== shown) state.innerHTML = shown = text;
    seen = new Date();
    silence.hidden = true;
  } catch (error) {
    const reason = error instanceof TypeError ? "the command has exited" : error.message;
    silence.textContent = `Last updated at ${seen.toLocaleTimeString()}: ${reason}`;
    silence.hidden = false;
  }
}

setInterval(() => { if (!document.hidden) refresh(); }, 1000);
document.addEventListener("visibilitychange", () => { if (!document.hidden) refresh(); });

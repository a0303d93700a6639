// Adapts the daemon's messages, which are written for the command line, to the console. Never pass users' own text,
// such as log entries, queries or manifests.

import { localDateTime, zone } from "./format.js";

// A time in UTC, unless it is the value of a flag in a command that the user may copy.
const UTC_TIME = /(?<!--[\w-]+[ =]['"]?)\b(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d)?)(\.\d+)?(?:Z| UTC)(?![\w+-])/g;

function inUsersZone(_match, date, clock, fraction = "") {
  const time = `${date}T${clock}Z`;
  return `${localDateTime(time).slice(0, `${date} ${clock}`.length)}${fraction} ${zone(time)}`;
}

/** The places of the console that do what a command does. NAME stands for the name of a cluster. */
const PLACES = {
  "list": "the Clusters page",
  "host list": "the Hosts page",
  "host show": "the Hosts page",
  "show NAME": "the Overview tab",
  "status NAME": "the Overview tab",
  "logs NAME": "the Logs tab",
  "history NAME": "the History tab",
  "backup list NAME": "the Backups tab",
  "cluster leftover list NAME": "Leftovers on the History tab",
  "cluster undelete NAME": "Undelete on the cluster's page",
  "restore NAME --revert": "“Undo the restore” under Actions",
};

// A command with further flags or arguments does more than its place, and stays.
const END = "(?=$|[,;)]| (shows|lists|has|tells|says|returns|and|or|to|for)\\b)";
const COMMANDS = Object.entries(PLACES).map(([command, place]) => ({
  pattern: new RegExp(`(run )?pgctl ${command.replace("NAME", "[a-z0-9.-]+")}${END}`, "g"),
  place,
}));

const LOGIN = /(,? (and|or) )?run \w+ context login.*/; // the sign-in page appears by itself
const MANIFEST_LINE = /\bmanifest:(\d+)/g;

/** Returns a message with times in the browser's zone, and with the console's own actions. */
export function reworded(message = "") {
  const text = message.replace(UTC_TIME, inUsersZone).replace(LOGIN, "").replace(MANIFEST_LINE, "line $1");
  return COMMANDS.reduce((result, { pattern, place }) =>
    result.replace(pattern, (_match, run) => (run ? `use ${place}` : place)), text);
}

// A program, parameter or instance keeps its spelling at the start of a sentence.
const NAME = /^(pgctl|pgview|\w+_\w+|[\w-]+-\d+)\b/;

/** Like reworded, and begins with a capital letter. */
export function sentence(message) {
  const text = reworded(message);
  return NAME.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
}

/** Like sentence, and ends with a punctuation mark. It returns "" for a missing message. */
export const fullSentence = (message) => sentence(message).replace(/[^.?!]$/, "$&.");

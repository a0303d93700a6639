// The pages of the console. A page is a function that takes {params, query, signal, update, setQuery}, starts loading
// its data, and returns {title, view, keys}. view describes the current state, update schedules a redraw, and signal
// is aborted when the user leaves. keys optionally maps KeyboardEvent.key to handlers.

import { adviceTab } from "./pages/cluster/advice.js";
import { backupsTab } from "./pages/cluster/backups.js";
import { changesTab } from "./pages/cluster/changes.js";
import { clientsTab } from "./pages/cluster/clients.js";
import { databasesTab } from "./pages/cluster/databases.js";
import { clusterPage } from "./pages/cluster/frame.js";
import { historyTab } from "./pages/cluster/incidents.js";
import { loadTab } from "./pages/cluster/load.js";
import { logsTab } from "./pages/cluster/logs.js";
import { manifestTab } from "./pages/cluster/manifest.js";
import { overviewTab } from "./pages/cluster/overview.js";
import { progressPage } from "./pages/cluster/progress.js";
import { clustersPage } from "./pages/clusters.js";
import { clonePage, createPage, editPage } from "./pages/editor/editor.js";
import { eventsPage } from "./pages/events.js";
import { hostsPage } from "./pages/hosts.js";
import { operationsPage } from "./pages/operations.js";
import { pgviewTab } from "./pages/pgview/pgview.js";
import { webhooksPage } from "./pages/webhooks.js";

// A tab is like a page, and also receives the cluster and its actions.
const clusterTabs = [
  { path: "", label: "Overview", tab: overviewTab },
  { path: "/pgview", label: "pgview", tab: pgviewTab },
  { path: "/load", label: "Load", tab: loadTab },
  { path: "/logs", label: "Logs", tab: logsTab },
  { path: "/manifest", label: "Manifest", tab: manifestTab },
  { path: "/backups", label: "Backups", tab: backupsTab },
  { path: "/changes", label: "Changes", tab: changesTab },
  { path: "/advice", label: "Advice", tab: adviceTab },
  { path: "/clients", label: "Clients", tab: clientsTab },
  { path: "/history", label: "History", tab: historyTab },
  { path: "/databases", label: "Databases", tab: databasesTab },
];

// Routes with a label appear in the top bar. The first is the default.
export const routes = [
  { path: "/clusters", label: "Clusters", page: clustersPage },
  { path: "/hosts", label: "Hosts", page: hostsPage },
  { path: "/operations", label: "Operations", page: operationsPage },
  { path: "/events", label: "Events", page: eventsPage },
  { path: "/webhooks", label: "Webhooks", page: webhooksPage },
  { path: "/create", page: createPage },
  { path: "/clusters/:name/clone", page: clonePage },
  { path: "/clusters/:name/edit", page: editPage },
  { path: "/clusters/:name/progress", page: progressPage },
  ...clusterTabs.map((tab) => ({
    path: "/clusters/:name" + tab.path,
    page: (page) => clusterPage(page, clusterTabs, tab),
  })),
];

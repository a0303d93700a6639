// The types that the console's JSDoc comments use. API has the schemas of node/server/openapi.yaml, from which
// scripts/lint-console generates openapi.d.ts. None of this is served.

import * as openapi from "./openapi";
import type { clusterActions } from "./static/js/pages/cluster/actions.js";

/** T[K], or {} if T has nothing there. */
type At<T, K> = K extends keyof T ? ([T[K]] extends [never] ? {} : T[K]) : {};
type Operation<M extends Method, R> = At<At<openapi.paths, R>, Lowercase<M>>;
type ParamsIn<O, Place> = At<At<O, "parameters">, Place>;
type JSONOr<Message, Other> = Message extends { content: { "application/json": infer T } } ? T : Other;
type Success<Responses> = Responses[keyof Responses & (200 | 201 | 202)];

declare global {
  export import API = openapi;

  type APIError = import("./static/js/lib/api.js").APIError;
  type Method = "GET" | "POST" | "PUT" | "DELETE";

  /** The paths that have a method, such as "/clusters/{name}". */
  type Route<M extends Method> = {
    [R in keyof API.paths]: Operation<M, R> extends { responses: object } ? R : never;
  }[keyof API.paths];

  type ParamsOf<M extends Method, R> = Record<keyof ParamsIn<Operation<M, R>, "path">, string | number> &
    ParamsIn<Operation<M, R>, "query">;
  type BodyOf<M extends Method, R> = JSONOr<At<Operation<M, R>, "requestBody">, never> | string;
  type ResultOf<M extends Method, R> = JSONOr<Success<At<Operation<M, R>, "responses">>, Blob>;

  /** T, if it has no field that Shape lacks. TypeScript itself refuses those only in a literal. */
  type Exact<T, Shape> = T &
    (T extends object ? Record<Exclude<keyof T, keyof Exclude<Shape, string>>, never> : unknown);

  /** What h accepts as a child. */
  type View = object | string | number | boolean;

  /** An event whose target may be any kind of element. */
  type ViewEvent = Omit<KeyboardEvent & PointerEvent, "target" | "currentTarget"> & {
    target: Record<string, any>;
    currentTarget: Record<string, any>;
  };

  /** See h. */
  interface Props {
    [handler: `on${string}`]: (event: ViewEvent) => unknown;
    [attribute: string]: unknown;
    rendered?: (element: Record<string, any>, isNew: boolean) => unknown;
  }

  /** See routes.js. */
  interface Page {
    params: Record<string, string>;
    query: Record<string, string>;
    signal: AbortSignal;
    update(): Promise<void>;
    setQuery(changes: Record<string, string>): void;
  }

  /** See session.memory. */
  interface SessionMemory {
    /** That of the last cluster page, which spares a blank moment between its tabs. */
    cluster?: Resource<Detail>;
    /** See announce. */
    announcement?: { message: string };
    /** The state of the drafts that the user has left, by URL. */
    drafts: Map<string, any>;
  }

  /** See poll. */
  interface Resource<T> {
    value?: T;
    error?: APIError;
    loadedAt?: number;
    isOld: boolean;
    refresh(): void;
  }

  /** See Table. */
  interface Column<Row> {
    label: string;
    cell?: (row: Row) => View;
    value?: (row: Row) => string | number;
    isUsed?: (row: Row) => unknown;
    numeric?: boolean;
    class?: string;
    title?: string;
  }

  /** An item of the API whose time has been parsed into milliseconds since the epoch. */
  type Timed<T extends { time: string }> = Omit<T, "time"> & { time: number };

  /** A manifest in its JSON form, which openapi.yaml does not describe. */
  type Manifest = Record<string, any>;

  /** A host with its entry in GET /capacity. */
  type HostWithRoom = API.HostDetail & { room?: API.HostRoom };

  /** A cluster with its status and, once its data has been replaced, the last restore or undo. */
  type Detail = API.ClusterDetail & { status: API.StatusResponse; lastRestore?: API.Operation };

  /** See clusterPage. */
  type Tab = (page: Page, cluster: Resource<Detail>, actions: ReturnType<typeof clusterActions>) => {
    view(): View;
    keys?: Record<string, (event: KeyboardEvent) => unknown>;
  };

  /** Sends a POST request to a route of the page's cluster. */
  type Post = <R extends Route<"POST">, B extends BodyOf<"POST", R>>(
    route: R,
    body?: Exact<B, BodyOf<"POST", R>>,
  ) => Promise<ResultOf<"POST", R>>;

  /** See actionDialogs. */
  type Action<Values = {}> = (detail: Detail, values: Partial<Values>, set: Setter<Values>) => ActionDialog;
  type Setter<Values> = <K extends keyof Values>(name: K) => (value: Values[K]) => void;

  interface ActionDialog {
    title: string;
    body: View;
    label?: string;
    danger?: boolean;
    confirmName?: boolean;
    disabled?: boolean;
    /** Sends the request through a post that makes it a dry run. It returns the plan, or throws the refusal. */
    trial?(post: Post): Promise<string[] | undefined>;
    /** Resolves to a message, or to nothing if the dialog is to stay open. */
    run?(post: Post): Promise<string | void>;
  }
}

# Checked against the handlers and the Go types by a test.
openapi: 3.1.0
info:
  title: pgctl
  version: '1'
  summary: PostgreSQL clusters on plain servers
  description: >-
    Any daemon answers every request. Answers carry the index of the state that they were made from and its
    age in milliseconds, in the body and in the headers Pgctl-Index and Pgctl-Age-Ms. Everything but the
    operations without security needs a token or a client certificate signed by the daemons' authority. A viewer reads, an
    operator changes clusters, an admin does everything.
servers:
  - url: https://localhost:7432/v1
security:
  - certificate: []
  - token: []
paths:
  /clusters:
    get:
      operationId: listClusters
      summary: All clusters with their health
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Clusters'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}:
    get:
      operationId: getCluster
      summary: Declaration, leadership and instances of a cluster
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ClusterDetail'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    put:
      operationId: putCluster
      summary: Create (revision 0) or replace (its revision) a declaration
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/Cluster'}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ClusterDetail'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: deleteCluster
      summary: Stop a cluster and keep its data for a time
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {name: keep, in: query, description: 'length of time, 7d by default', schema: {type: string}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/undelete:
    post:
      operationId: undeleteCluster
      summary: Take a deletion back
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/endpoints:
    get:
      operationId: getEndpoints
      summary: Where to read and to write now; connection strings
      security: []
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {name: user, in: query, description: 'put into the connection strings', schema: {type: string}}
        - {name: database, in: query, description: 'put into the connection strings; postgres by default', schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Endpoints'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/status:
    get:
      operationId: getClusterStatus
      summary: What is not well with a cluster, why, and what to do
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Status'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /status:
    get:
      operationId: getStatus
      summary: The same for all clusters, the worst first
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Statuses'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/orders:
    post:
      operationId: orders
      summary: Pause or resume failover, reload, restart, copy anew, schedule
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/MaintenanceRequest'}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/switchover:
    post:
      operationId: switchover
      summary: Let another instance lead, as planned
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
      requestBody:
        required: false
        content:
          application/json: {schema: {$ref: '#/components/schemas/PromotionRequest'}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/failover:
    post:
      operationId: failover
      summary: Let an instance lead although the leader is gone
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
      requestBody:
        required: false
        content:
          application/json: {schema: {$ref: '#/components/schemas/PromotionRequest'}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/users/{user}/password:
    get:
      operationId: getPassword
      summary: The password of a role
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {name: user, in: path, required: true, description: a role, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Password'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: rotatePassword
      summary: Give a role a new password
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {name: user, in: path, required: true, description: a role, schema: {type: string}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Password'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/view:
    get:
      operationId: getView
      summary: What the leadership of a cluster is decided on (for debugging; changes between versions)
      parameters:
        - {name: name, in: path, required: true, description: of a cluster, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {type: object}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /apply:
    post:
      operationId: apply
      summary: Make clusters as a manifest declares them; repeating it changes nothing
      parameters:
        - {name: dryRun, in: query, description: 'only say what would change', schema: {type: boolean}}
        - {name: file, in: query, description: 'what messages call the manifest', schema: {type: string}}
      requestBody:
        required: true
        content:
          application/yaml: {schema: {type: string, description: 'acid.zalan.do/v1, kind postgresql; several documents'}}
          application/json: {schema: {type: object}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ApplyResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /hosts:
    get:
      operationId: listHosts
      summary: All hosts
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Hosts'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: admitHost
      summary: Sign the certificate of a new host, and tell it what it needs to find the others
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/JoinRequest'}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/JoinResponse'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /hosts/{name}/drain:
    post:
      operationId: drainHost
      summary: Move the instances of a host to others
      parameters:
        - {name: name, in: path, required: true, description: of a host, schema: {type: string}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /hosts/{name}/undrain:
    post:
      operationId: undrainHost
      summary: Let a host carry instances again
      parameters:
        - {name: name, in: path, required: true, description: of a host, schema: {type: string}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /hosts/{name}/replaced:
    post:
      operationId: replaceHost
      summary: Let the machine that a host was before open nothing any more
      parameters:
        - {name: name, in: path, required: true, description: of a host, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/ReplaceHostRequest'}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /hosts/{name}:
    delete:
      operationId: removeHost
      summary: Forget a host that carries nothing and whose daemon has ended
      parameters:
        - {name: name, in: path, required: true, description: of a host, schema: {type: string}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /servers:
    get:
      operationId: listServers
      summary: The daemons that hold the replicated state
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Servers'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /servers/{name}/recover:
    post:
      operationId: recoverServers
      summary: Go on with one server, when the majority is gone for good
      description: Only the named server itself takes this. It begins a new group with the state that it has.
      parameters:
        - {name: name, in: path, required: true, description: of the server that is left, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/RecoverRequest'}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /events:
    get:
      operationId: listEvents
      summary: What happened, and why; or a stream of it
      parameters:
        - {name: after, in: query, description: 'only events with a higher index', schema: {type: integer}}
        - {name: cluster, in: query, description: 'only events of this cluster', schema: {type: string}}
        - {name: limit, in: query, description: 'at most so many, 200 by default, 1000 at most', schema: {type: integer}}
        - {name: follow, in: query, description: 'do not end; a line of JSON an event, or server-sent events if Accept asks for them', schema: {type: boolean}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Events'}}
            application/x-ndjson: {schema: {$ref: '#/components/schemas/Event'}}
            text/event-stream: {schema: {type: string}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /settings:
    get:
      operationId: listSettings
      summary: The operator configuration
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Settings'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /settings/{key}:
    get:
      operationId: getSetting
      summary: A value of the operator configuration
      parameters:
        - {name: key, in: path, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Setting'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    put:
      operationId: putSetting
      summary: Write a value of the operator configuration
      parameters:
        - {name: key, in: path, required: true, schema: {type: string}}
        - {name: revision, in: query, description: 'only if the present value has it; 0: only if there is none', schema: {type: integer}}
      requestBody:
        required: true
        content:
          application/json: {schema: {description: the value}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Setting'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /audit:
    get:
      operationId: listDeeds
      summary: Who asked for what, from where, and what became of it
      parameters:
        - {name: limit, in: query, description: 'how many of the newest; 200 by default, 10000 at most', schema: {type: integer}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/AuditLog'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /authority:
    get:
      operationId: getAuthority
      summary: What the servers renew hosts' certificates with
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/CA'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    put:
      operationId: setAuthority
      summary: Give the servers another authority for hosts' certificates
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/CAKey'}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /certificates/{fingerprint}:
    delete:
      operationId: revokeCertificate
      summary: Revoke a certificate, whoever has it
      parameters:
        - {name: fingerprint, in: path, required: true, description: 'SHA-256 of the certificate, hexadecimal', schema: {type: string}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /tokens:
    get:
      operationId: listTokens
      summary: Who may ask with a token
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Tokens'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: createToken
      summary: Make a token; its text is only in this answer
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/TokenRequest'}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/NewToken'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /tokens/{name}:
    delete:
      operationId: revokeToken
      summary: End a token
      parameters:
        - {name: name, in: path, required: true, description: of a token, schema: {type: string}}
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /snapshot:
    get:
      operationId: saveSnapshot
      summary: The whole replicated state
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/octet-stream: {schema: {description: opaque}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    put:
      operationId: restoreSnapshot
      summary: Replace the whole replicated state
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {description: what GET gave}}
      responses:
        '200':
          description: done
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /version:
    get:
      operationId: getVersion
      summary: The version of the daemon that answers
      security: []
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Version'}}
  /health:
    get:
      operationId: getHealth
      summary: Answers as long as the daemon does
      security: []
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/DaemonHealth'}}
  /openapi.yaml:
    get:
      operationId: getOpenAPI
      summary: This document
      security: []
      responses:
        '200':
          description: the answer
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/yaml: {schema: {type: string}}
components:
  securitySchemes:
    certificate: {type: mutualTLS, description: a client certificate of the daemons' authority}
    token: {type: http, scheme: bearer, description: from pgctl token create}
  headers:
    Pgctl-Index: {description: index of the state that the answer was made from, schema: {type: integer}}
    Pgctl-Age-Ms: {description: 'how old that state may be, in milliseconds', schema: {type: integer}}
  parameters:
    index: {name: index, in: query, description: 'with wait, answer when something is newer than this', schema: {type: integer}}
    wait: {name: wait, in: query, description: 'how long to wait for it, such as 30s; 60s at most', schema: {type: string}}
    consistent: {name: consistent, in: query, description: everything committed before the request is seen, schema: {type: boolean}}
  responses:
    Invalid:
      description: 'the request is wrong; repeating it cannot help (invalid)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Unauthorized:
      description: 'a token or a client certificate is needed (unauthorized)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Forbidden:
      description: 'whoever asks is known, but may not do this (unauthorized)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    NotFound:
      description: 'there is no such thing; the hint names the nearest (not_found)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Conflict:
      description: 'the state is not the one that the request assumed (conflict)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    TooLarge:
      description: 'the body is too large (invalid)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Refused:
      description: 'possible, but it would endanger data; the hint says what would allow it (refused)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    TooMany:
      description: 'whoever asks does so too often, or has shown too many wrong tokens; wait (unavailable)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Internal:
      description: 'a fault of pgctl (internal)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Unavailable:
      description: 'nobody can do it now; try again (unavailable)'
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
  schemas:
    DaemonHealth:
      type: object
      required: [index, ageMs, status, host]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        status: {type: string}
        host: {type: string}
    ApplyResult:
      type: object
      required: [index, ageMs, dryRun, clusters]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        dryRun: {type: boolean}
        clusters: {type: array, items: {$ref: '#/components/schemas/ClusterPlan'}}
    Archive:
      type: object
      required: []
      properties:
        folder: {type: string}
    CatchUp:
      type: object
      required: [incarnation, from]
      properties:
        incarnation: {type: string}
        from: {type: string}
        abandoned: {type: boolean}
    Change:
      type: object
      required: [path, effect]
      properties:
        path: {type: string}
        from: {type: string}
        to: {type: string}
        effect:
          type: string
          enum: [none, create, reload, sql, commit rule, add instance, start, restart, remove instance, stop, limit memory]
        reason: {type: string}
    ChangeResult:
      type: object
      required: [index, ageMs, message]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        message: {type: string}
    Cluster:
      type: object
      required: [name, spec, port, revision]
      properties:
        name: {type: string}
        namespace: {type: string}
        team: {type: string}
        labels: {type: object, additionalProperties: {type: string}}
        annotations: {type: object, additionalProperties: {type: string}}
        spec: {$ref: '#/components/schemas/ClusterSpec'}
        port: {type: integer}
        revision: {type: integer}
        deleted: {$ref: '#/components/schemas/Deletion'}
    ClusterDetail:
      type: object
      required: [index, ageMs, cluster, instances, manifest]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        cluster: {$ref: '#/components/schemas/Cluster'}
        leadership: {$ref: '#/components/schemas/Leadership'}
        instances: {type: array, items: {$ref: '#/components/schemas/InstanceDetail'}}
        manifest: {type: string}
    ClusterPlan:
      type: object
      required: [name, action]
      properties:
        name: {type: string}
        action: {type: string, enum: [create, change, none]}
        changes: {type: array, items: {$ref: '#/components/schemas/Change'}}
        warnings: {type: array, items: {type: string}}
        revision: {type: integer}
    ClusterSpec:
      type: object
      required: [version, instances, durability, placement, archive, resources]
      properties:
        version: {type: integer}
        instances: {type: integer}
        parameters: {type: object, additionalProperties: {type: string}}
        initdb: {type: object, additionalProperties: {type: string}}
        hba: {type: array, items: {type: string}}
        allowedSources: {type: array, items: {type: string}}
        users: {type: object, additionalProperties: {type: array, items: {type: string}}}
        databases: {type: object, additionalProperties: {type: string}}
        volumeSize: {type: string}
        pool: {type: string, description: 'of disks, for new instances; empty: the hosts'' usual folders'}
        durability: {$ref: '#/components/schemas/Durability'}
        placement: {$ref: '#/components/schemas/Placement'}
        tags: {type: object, additionalProperties: {type: object}}
        archive: {$ref: '#/components/schemas/Archive'}
        resources: {$ref: '#/components/schemas/Resources'}
    ClusterStatus:
      type: object
      required: [name, health, summary, problems]
      properties:
        name: {type: string}
        health: {type: string, enum: [healthy, degraded, down, stopped]}
        summary: {type: string}
        primary: {type: string}
        epoch: {type: integer}
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, unknown]}
        problems: {type: array, items: {$ref: '#/components/schemas/Problem'}}
        noHeartbeats: {type: boolean}
    ClusterSummary:
      type: object
      required: [name, version, instances, port, health, summary, hosts]
      properties:
        name: {type: string}
        team: {type: string}
        version: {type: integer}
        instances: {type: integer}
        port: {type: integer}
        primary: {type: string}
        health: {type: string, enum: [healthy, degraded, down, stopped]}
        summary: {type: string}
        hosts: {type: array, items: {type: string}}
        deleted: {type: boolean}
    Clusters:
      type: object
      required: [index, ageMs, clusters]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        clusters: {type: array, items: {$ref: '#/components/schemas/ClusterSummary'}}
    Deletion:
      type: object
      required: [at, keep]
      properties:
        at: {type: string, format: date-time}
        keep: {type: integer, description: nanoseconds}
        kept: {type: integer, description: 'nanoseconds of that, as the servers counted them'}
    Durability:
      type: object
      required: [mode]
      properties:
        mode: {type: string}
        syncNodes: {type: integer}
        strict: {type: boolean}
        maximumLag: {type: integer}
        acrossDataCenters: {type: boolean}
        readFencing: {type: boolean}
    Endpoint:
      type: object
      required: [instance, host, address, port]
      properties:
        instance: {type: string}
        host: {type: string}
        dataCenter: {type: string}
        address: {type: string}
        port: {type: integer}
        lagBytes: {type: integer}
    Endpoints:
      type: object
      required: [cluster, epoch, phase, primary, standbys, readWrite, readOnly, index, ageMs]
      properties:
        cluster: {type: string}
        epoch: {type: integer}
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, unknown]}
        primary: {oneOf: [{$ref: '#/components/schemas/Endpoint'}, {type: 'null'}]}
        standbys: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
        readWrite: {$ref: '#/components/schemas/ConnStrings'}
        readOnly: {$ref: '#/components/schemas/ConnStrings'}
        index: {type: integer}
        ageMs: {type: integer}
    Error:
      type: object
      required: [code, message]
      properties:
        code: {type: string, enum: [invalid, not_found, conflict, unavailable, unauthorized, refused, internal]}
        message: {type: string}
        field: {type: string}
        hint: {type: string}
    Event:
      type: object
      required: [index, seq, at, severity, kind, message]
      properties:
        index: {type: integer}
        seq: {type: integer}
        at: {type: string, format: date-time}
        severity: {type: string, enum: [info, warning, error]}
        cluster: {type: string}
        instance: {type: string}
        host: {type: string}
        epoch: {type: integer}
        kind: {type: string}
        message: {type: string}
    Events:
      type: object
      required: [index, ageMs, events]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        events: {type: array, items: {$ref: '#/components/schemas/Event'}}
    HostDetail:
      type: object
      required: [name, dataCenter, address, api, heartbeat, server, version, detectionAdjustedAt, revision]
      properties:
        name: {type: string}
        dataCenter: {type: string}
        labels: {type: object, additionalProperties: {type: string}}
        address: {type: string}
        api: {type: string}
        heartbeat: {type: string}
        raft: {type: string}
        server: {type: boolean}
        mayServe: {type: string, description: 'whether it may be a server: auto, always or never'}
        incarnation: {type: string, description: of its part of the replicated state}
        version: {type: string}
        level: {type: integer, description: what that version knows of the replicated state}
        pools: {type: array, items: {type: string}, description: 'of disks beside the usual folder, by name'}
        postgres: {type: array, items: {$ref: '#/components/schemas/PostgresVersion'}}
        drained: {type: boolean}
        detectionTimeout: {type: integer, description: nanoseconds}
        detectionAdjustedAt: {type: string, format: date-time}
        keyring: {type: integer}
        revision: {type: integer}
        instances: {type: array, items: {type: string}}
        heartbeatAgeMs: {type: integer}
    Hosts:
      type: object
      required: [index, ageMs, hosts]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        hosts: {type: array, items: {$ref: '#/components/schemas/HostDetail'}}
    InstanceDetail:
      type: object
      required: [name, cluster, ordinal, host, incarnation, desired, revision]
      properties:
        name: {type: string}
        cluster: {type: string}
        ordinal: {type: integer}
        host: {type: string}
        incarnation: {type: string}
        desired: {type: string}
        restart: {type: integer}
        pendingRestart: {type: string}
        reinit: {type: boolean}
        revision: {type: integer}
        dataCenter: {type: string}
        live: {$ref: '#/components/schemas/LiveStatus'}
    Leadership:
      type: object
      required: [cluster, mode, epoch, phase, rule, revision]
      properties:
        cluster: {type: string}
        mode: {type: string}
        nextMode: {type: string}
        readFencing: {type: boolean}
        paused: {type: boolean}
        epoch: {type: integer}
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, unknown]}
        primary: {type: string}
        steadyEpoch: {type: integer}
        serving: {type: boolean}
        rule: {$ref: '#/components/schemas/SyncRule'}
        nextRule: {$ref: '#/components/schemas/SyncRule'}
        joint: {$ref: '#/components/schemas/SyncRule'}
        switchover: {$ref: '#/components/schemas/Switchover'}
        catchUp: {$ref: '#/components/schemas/CatchUp'}
        scheduled: {$ref: '#/components/schemas/ScheduledTask'}
        detectionTime: {type: integer, description: nanoseconds}
        history: {type: array, items: {$ref: '#/components/schemas/TimelineRecord'}}
        systemID: {type: string}
        revision: {type: integer}
    LiveStatus:
      type: object
      required: [instance, host, incarnation, role, state, open, timeline, lsn, streaming, ageMs]
      properties:
        instance: {type: string}
        host: {type: string}
        incarnation: {type: string}
        role: {type: string}
        state: {type: string}
        open: {type: boolean}
        timeline: {type: integer}
        lsn: {type: string, examples: [16/B374D848]}
        lagBytes: {type: integer}
        streaming: {type: boolean}
        activity: {type: string}
        problem: {type: string}
        pendingRestart: {type: array, items: {type: string}}
        restarted: {type: integer}
        appliedRevision: {type: integer}
        guardArmed: {type: boolean}
        diskFull: {type: boolean}
        guardError: {type: string}
        failsafePrimary: {type: string}
        archived: {type: string, examples: [16/B3000000]}
        archiveError: {type: string}
        vacuumBlocker: {type: string}
        ageMs: {type: integer}
    PromotionRequest:
      type: object
      required: []
      properties:
        to: {type: string}
        allowDataLoss: {type: boolean}
        oldPrimaryIsDead: {type: boolean}
    MaintenanceRequest:
      type: object
      required: [action]
      properties:
        action: {type: string, enum: [pause, resume, reload, restart, reinit, switchover, cancel]}
        instance: {type: string}
        rolling: {type: boolean}
        pending: {type: boolean}
        at: {type: string, format: date-time}
    Password:
      type: object
      required: [index, ageMs, cluster, user, password]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        cluster: {type: string}
        user: {type: string}
        password: {type: string}
    InstanceRef:
      type: object
      required: [instance, host]
      properties:
        instance: {type: string}
        host: {type: string}
    Placement:
      type: object
      required: []
      properties:
        dataCenters: {type: array, items: {type: string}}
        hostLabels: {type: object, additionalProperties: {type: string}}
    Switchover:
      type: object
      required: [from, timeout, stoppedAt]
      properties:
        from: {type: string}
        to: {type: string}
        timeout: {type: integer, description: nanoseconds}
        stoppedAt: {$ref: '#/components/schemas/Position'}
        released: {type: boolean}
        lossy: {type: boolean}
        prepared: {type: boolean}
    Position:
      type: object
      required: [lsn]
      properties:
        timeline: {type: integer}
        lsn: {type: string, examples: [16/B374D848]}
    PostgresVersion:
      type: object
      required: [major, version, bin]
      properties:
        major: {type: integer}
        version: {type: string}
        bin: {type: string}
    Problem:
      type: object
      required: [level, message]
      properties:
        level: {type: string}
        message: {type: string}
        reason: {type: string}
        instance: {type: string}
        host: {type: string}
        waitingFor: {type: array, items: {$ref: '#/components/schemas/InstanceRef'}}
        hint: {type: string}
    RecoverRequest:
      type: object
      required: [lost]
      properties:
        lost: {type: array, description: 'the servers that are given up: all others', items: {type: string}}
    SyncRule:
      type: object
      required: [primary, acks, version]
      properties:
        primary: {type: string}
        standbys: {type: array, items: {type: string}}
        acks: {type: integer}
        lost: {type: array, items: {type: string}}
        version: {type: integer}
    ScheduledTask:
      type: object
      required: [task, at]
      properties:
        task: {type: string}
        to: {type: string}
        rolling: {type: boolean}
        pending: {type: boolean}
        at: {type: string, format: date-time}
    Server:
      type: object
      required: [name, address, role]
      properties:
        name: {type: string}
        dataCenter: {type: string}
        address: {type: string}
        role: {type: string, enum: [leader, follower, joining]}
        index: {type: integer}
        lastContactMs: {type: integer}
        roundTripUs: {type: integer, description: 'the time to it and back in microseconds, as the answering server measured it'}
    Servers:
      type: object
      required: [index, ageMs, servers]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        servers: {type: array, items: {$ref: '#/components/schemas/Server'}}
        change: {type: string, description: 'what is being changed about them, or waited for, and why'}
        advice: {type: string, description: how they would bear more losses}
        detectionTimeoutMs: {type: integer, description: 'for how long the answering server hears nothing of the leader before it wants another one'}
    Settings:
      type: object
      required: [index, ageMs, settings]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        settings: {type: array, items: {$ref: '#/components/schemas/SettingEntry'}}
    SettingEntry:
      type: object
      required: [key, value, revision]
      properties:
        key: {type: string}
        value: {description: any JSON}
        revision: {type: integer}
    Setting:
      type: object
      required: [index, ageMs, key, value, revision]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        key: {type: string}
        value: {description: any JSON}
        revision: {type: integer}
    Status:
      type: object
      required: [index, ageMs, name, health, summary, problems]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        name: {type: string}
        health: {type: string, enum: [healthy, degraded, down, stopped]}
        summary: {type: string}
        primary: {type: string}
        epoch: {type: integer}
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, unknown]}
        problems: {type: array, items: {$ref: '#/components/schemas/Problem'}}
        noHeartbeats: {type: boolean}
    Statuses:
      type: object
      required: [index, ageMs, clusters]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        clusters: {type: array, items: {$ref: '#/components/schemas/ClusterStatus'}}
    ConnStrings:
      type: object
      required: [uri, keywords, jdbc]
      properties:
        uri: {type: string}
        keywords: {type: string}
        jdbc: {type: string}
    TimelineRecord:
      type: object
      required: [timeline, epoch, primary, state, reason, at, durations]
      properties:
        timeline: {type: integer}
        epoch: {type: integer}
        primary: {type: string}
        parent: {type: integer}
        switch: {type: string, examples: [16/B374D848]}
        state: {type: string}
        reason: {type: string}
        at: {type: string, format: date-time}
        durations: {$ref: '#/components/schemas/FailoverDurations'}
    FailoverDurations:
      type: object
      required: []
      properties:
        detection: {type: integer, description: nanoseconds}
        election: {type: integer, description: nanoseconds}
        promotion: {type: integer, description: nanoseconds}
        opening: {type: integer, description: nanoseconds}
    Version:
      type: object
      required: [index, ageMs, version, go, host]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        version: {type: string}
        go: {type: string}
        host: {type: string}
    NewToken:
      type: object
      required: [index, ageMs, name, role, expires, text]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        name: {type: string}
        role: {type: string, enum: [viewer, operator, admin]}
        team: {type: string}
        expires: {type: string, format: date-time}
        text: {type: string}
    TokenEntry:
      type: object
      required: [name, role, created, expires]
      properties:
        name: {type: string}
        role: {type: string, enum: [viewer, operator, admin]}
        team: {type: string}
        created: {type: string, format: date-time}
        expires: {type: string, format: date-time}
    TokenRequest:
      type: object
      required: [name, role]
      properties:
        name: {type: string}
        role: {type: string, enum: [viewer, operator, admin]}
        team: {type: string}
        expires: {type: string, description: 'how long it is valid, such as 30d; 90d by default'}
    Tokens:
      type: object
      required: [index, ageMs, tokens]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        tokens: {type: array, items: {$ref: '#/components/schemas/TokenEntry'}}
    AuditLog:
      type: object
      required: [index, ageMs, entries]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        entries: {type: array, items: {$ref: '#/components/schemas/AuditEntry'}}
    Caller:
      type: object
      required: [name, role]
      properties:
        name: {type: string}
        role: {type: string, enum: [viewer, operator, admin]}
        team: {type: string}
    AuditEntry:
      type: object
      required: [index, seq, at, caller, from, host, request, outcome]
      properties:
        index: {type: integer}
        seq: {type: integer}
        at: {type: string, format: date-time}
        caller: {$ref: '#/components/schemas/Caller'}
        from: {type: string}
        host: {type: string}
        request: {type: string}
        cluster: {type: string}
        detail: {type: string}
        outcome: {type: string, description: 'done, ordered, or the code of the error'}
    CA:
      type: object
      required: [index, ageMs, certificate]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        certificate: {type: string, description: PEM}
    CAKey:
      type: object
      required: [certificate, key]
      properties:
        certificate: {type: string, description: 'PEM, signed by the authority of the installation'}
        key: {type: string, description: 'PEM; kept encrypted'}
    JoinRequest:
      type: object
      required: [name, address, key]
      properties:
        name: {type: string}
        address: {type: string, description: the IP where applications and other hosts reach it}
        key: {type: string, description: 'its public key, PEM'}
    JoinResponse:
      type: object
      required: [index, ageMs, certificate, ca, gossipKey, servers]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        certificate: {type: string, description: 'of the host, PEM'}
        ca: {type: string, description: 'of the installation, PEM'}
        gossipKey: {type: string, description: a secret}
        servers: {type: array, items: {$ref: '#/components/schemas/HostAddress'}}
    HostAddress:
      type: object
      required: [name, address]
      properties:
        name: {type: string}
        address: {type: string, description: an IP}
    ReplaceHostRequest:
      type: object
      required: [fingerprint]
      properties:
        fingerprint: {type: string, description: "SHA-256 of the new machine's certificate, hexadecimal"}
    Resources:
      type: object
      required: []
      properties:
        cpuRequest: {type: integer, description: thousandths of a processor}
        cpuLimit: {type: integer, description: thousandths of a processor}
        memoryLimit: {type: integer, description: bytes}

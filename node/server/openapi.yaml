# Checked against the handlers and the Go types by a test.
openapi: 3.1.0
info:
  title: pgctl
  version: '1'
  summary: PostgreSQL clusters on plain servers
  description: >-
    Requests can be sent to any daemon. Responses carry the index and age of the state they were built from,
    in the body and in the headers Pgctl-Index and Pgctl-Age-Ms. Unless noted otherwise, operations require a
    token or a client certificate signed by the installation's CA. A viewer can read, an operator can also
    change clusters, and an admin can do everything.
servers:
  - url: https://localhost:7432/v1
security:
  - certificate: []
  - token: []
paths:
  /clusters:
    get:
      operationId: listClusters
      summary: List clusters with their health
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: Get the spec, leadership and instances of a cluster
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: Create a cluster (revision 0) or replace the given revision
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {$ref: '#/components/parameters/source'}
        - {$ref: '#/components/parameters/takeOver'}
        - {$ref: '#/components/parameters/keepSource'}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/Cluster'}}
      responses:
        '200':
          description: OK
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
      summary: Stop a cluster and retain its data for a limited time
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {name: keep, in: query, description: data retention; default 7d, schema: {type: string}}
        - {$ref: '#/components/parameters/source'}
        - {$ref: '#/components/parameters/takeOver'}
        - {$ref: '#/components/parameters/keepSource'}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/undelete:
    post:
      operationId: undeleteCluster
      summary: Restore a deleted cluster
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {$ref: '#/components/parameters/source'}
        - {$ref: '#/components/parameters/takeOver'}
        - {$ref: '#/components/parameters/keepSource'}
      responses:
        '200':
          description: OK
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
      summary: Get the primary, standbys and connection strings
      security: []
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {name: user, in: query, description: user for the connection strings, schema: {type: string}}
        - {name: database, in: query, description: database name; default postgres, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Endpoints'}}
            text/event-stream: {schema: {type: string, description: 'an "endpoints" event with the same JSON, at once and after each change'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '404': {$ref: '#/components/responses/NotFound'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/dsn:
    get:
      operationId: getDSN
      summary: Get a connection string for a driver, without the password
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - name: driver
          in: query
          description: default libpq
          schema: {type: string, enum: [libpq, jdbc, pgx, asyncpg, node-postgres, postgres.js]}
        - {name: user, in: query, description: default is the owner of the database, schema: {type: string}}
        - {name: database, in: query, description: default is the spec's only database or postgres, schema: {type: string}}
        - {name: replica, in: query, description: prefer a standby, schema: {type: boolean}}
        - {name: pooler, in: query, description: connect to the connection pooler, schema: {type: boolean}}
        - name: via
          in: query
          description: kind of address; default is a single virtual IP, else the DNS name, else the hosts
          schema: {type: string, enum: [vip, dns, hosts]}
        - {name: sslrootcert, in: query, description: path of the CA certificate on the client; selects verify-full, schema: {type: string}}
        - {name: bulk, in: query, description: long TCP timeouts for COPY and restores, schema: {type: boolean}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/DSN'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/status:
    get:
      operationId: getClusterStatus
      summary: Get the health of a cluster, with problems and suggested fixes
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: List the health of all clusters, worst first
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Statuses'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /capacity:
    get:
      operationId: listRooms
      summary: List the CPUs, memory and storage of the hosts, and what is left of them
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Rooms'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/move:
    post:
      operationId: moveInstance
      summary: Plan or start the move of an instance to another host
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/MoveRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/InstanceMove'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: cancelMove
      summary: Cancel the move of an instance
      parameters:
        - {name: instance, in: query, required: true, schema: {type: string}}
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /rebalance:
    get:
      operationId: planRebalance
      summary: Plan the switchovers that spread primaries evenly over the hosts
      parameters:
        - {name: now, in: query, description: include clusters outside their maintenance window, schema: {type: boolean}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Plan'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/maintenance:
    post:
      operationId: requestMaintenance
      summary: Request maintenance (pause, resume, reload, restart, reinit, scheduled switchover, cancel, start, continue)
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/MaintenanceRequest'}}
      responses:
        '200':
          description: OK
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
      summary: Request a switchover
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
      requestBody:
        required: false
        content:
          application/json: {schema: {$ref: '#/components/schemas/PromotionRequest'}}
      responses:
        '200':
          description: OK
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
      summary: Promote an instance when the primary is unavailable
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
      requestBody:
        required: false
        content:
          application/json: {schema: {$ref: '#/components/schemas/PromotionRequest'}}
      responses:
        '200':
          description: OK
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
      summary: Get the password of a managed role
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {name: user, in: path, required: true, description: role name, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: Rotate the password of a managed role
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {name: user, in: path, required: true, description: role name, schema: {type: string}}
      responses:
        '200':
          description: OK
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
      summary: Get the input of the latest failover decision (for debugging; the format is unstable)
      parameters:
        - {name: name, in: path, required: true, description: cluster name, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: Create or update clusters from a manifest (idempotent)
      parameters:
        - {name: dryRun, in: query, description: return the plan without applying it, schema: {type: boolean}}
        - {name: file, in: query, description: file name for error messages, schema: {type: string}}
        - {name: revision, in: query, description: 'the revision that the only cluster must have; 0 if it must not exist', schema: {type: integer}}
        - {$ref: '#/components/parameters/source'}
        - {$ref: '#/components/parameters/takeOver'}
        - {$ref: '#/components/parameters/keepSource'}
      requestBody:
        required: true
        content:
          application/yaml: {schema: {type: string, description: 'acid.zalan.do/v1, kind postgresql; several documents'}}
          application/json: {schema: {type: object}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ApplyResult'}}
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
  /convert:
    post:
      operationId: convert
      summary: Normalize the manifest of one cluster and return it as JSON; nothing is stored
      parameters:
        - {name: cloneAs, in: query, description: return the manifest of a clone with this name instead, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/yaml: {schema: {type: string}}
          application/json: {schema: {type: object}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Converted'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /hosts:
    get:
      operationId: listHosts
      summary: List hosts
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: Issue the certificate and gossip configuration for a new host
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/JoinRequest'}}
      responses:
        '200':
          description: OK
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
      summary: Move the instances of a host to other hosts
      parameters:
        - {name: name, in: path, required: true, description: host name, schema: {type: string}}
      responses:
        '200':
          description: OK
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
      summary: Allow instances on a drained host again
      parameters:
        - {name: name, in: path, required: true, description: host name, schema: {type: string}}
      responses:
        '200':
          description: OK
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
      summary: Revoke the previous certificates of a replaced host
      parameters:
        - {name: name, in: path, required: true, description: host name, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/ReplaceHostRequest'}}
      responses:
        '200':
          description: OK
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
      summary: Remove a host that has no instances and whose daemon is stopped
      parameters:
        - {name: name, in: path, required: true, description: host name, schema: {type: string}}
      responses:
        '200':
          description: OK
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
      summary: List the members of the Raft group
      responses:
        '200':
          description: OK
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
      summary: Recover from a permanent loss of Raft quorum
      description: Must be sent to the named server, which starts a new Raft group from its local state.
      parameters:
        - {name: name, in: path, required: true, description: name of the surviving server, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/RecoverRequest'}}
      responses:
        '200':
          description: OK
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
  /clusters/{name}/logs:
    get:
      operationId: getLogs
      summary: Read the PostgreSQL logs of a cluster, merged by time
      description: >-
        Without since and after, returns the most recent entries. To follow the logs, repeat the request with the same
        filters and the cursor as after: at once while more is true, otherwise after a pause.
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: instance, in: query, description: 'only this instance', schema: {type: string}}
        - {name: since, in: query, description: 'an RFC 3339 time, or a duration such as 10m', schema: {type: string}}
        - {name: after, in: query, description: 'the cursor of an earlier response', schema: {type: string}}
        - {name: grep, in: query, description: 'regular expression (RE2)', schema: {type: string}}
        - {name: severity, in: query, description: 'lowest severity, such as warning', schema: {type: string}}
        - {name: limit, in: query, description: 'default 200, maximum 1000', schema: {type: integer}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Logs'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /events:
    get:
      operationId: listEvents
      summary: List or stream events
      parameters:
        - {name: after, in: query, description: 'only events with a higher index', schema: {type: integer}}
        - {name: cluster, in: query, description: 'only events of this cluster', schema: {type: string}}
        - {name: limit, in: query, description: 'default 200, maximum 1000', schema: {type: integer}}
        - {name: follow, in: query, description: 'stream JSON lines or, by Accept, SSE', schema: {type: boolean}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
  /secrets:
    get:
      operationId: listSecrets
      summary: List secrets without their values
      parameters:
        - {name: team, in: query, schema: {type: string}, description: defaults to the caller's team}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Secrets'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: putSecrets
      summary: Create or replace secrets, either all or none
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/SecretsRequest'}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/SecretsResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /secrets/{name}:
    get:
      operationId: getSecret
      summary: Get a secret with its values; recorded in the audit log
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: team, in: query, schema: {type: string}, description: defaults to the caller's team}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/SecretDetail'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: deleteSecret
      summary: Delete a secret that no cluster needs
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: team, in: query, schema: {type: string}, description: defaults to the caller's team}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /settings:
    get:
      operationId: listSettings
      summary: List installation-wide settings
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Settings'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: applySettings
      summary: Store the settings in an OperatorConfiguration, a ConfigMap or a flat map, either all or none
      parameters:
        - {name: dryRun, in: query, schema: {type: boolean}}
      requestBody:
        required: true
        content:
          application/yaml: {schema: {type: string}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/SettingsResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /settings/{key}:
    get:
      operationId: getSetting
      summary: Get a setting
      parameters:
        - {name: key, in: path, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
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
      summary: Store a setting
      parameters:
        - {name: key, in: path, required: true, schema: {type: string}}
        - {name: revision, in: query, description: expected revision; 0 for a new setting, schema: {type: integer}}
      requestBody:
        required: true
        content:
          application/json: {schema: {description: the value}}
      responses:
        '200':
          description: OK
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
      operationId: listAuditEntries
      summary: List the most recent audit entries
      parameters:
        - {name: limit, in: query, description: 'default 200, maximum 10000', schema: {type: integer}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/AuditLog'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/backups:
    get:
      operationId: listBackups
      summary: List the backups of a cluster, and its backup tasks
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Backups'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: createBackup
      summary: Start a base backup
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Backups'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/dumps:
    post:
      operationId: createLogicalBackup
      summary: Start a logical backup
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Backups'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/restore:
    post:
      operationId: restoreCluster
      summary: Plan, start, cancel or undo a restore in place
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/RestoreRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/RestorePlan'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /import-plan:
    post:
      operationId: planImport
      summary: Check a PostgreSQL server and return the manifest that imports it
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/ImportRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ImportPlan'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/import:
    delete:
      operationId: abortImport
      summary: Delete a standby cluster, and remove what it has created on its source
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/cutover:
    get:
      operationId: getCutover
      summary: Tell whether a cutover would be accepted
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: checkpoint, in: query, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/CutoverStatus'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: cutOver
      summary: Promote a standby cluster if its source has shut down and all WAL has arrived
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/CutoverRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/CutoverStatus'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/upgrade:
    post:
      operationId: controlUpgrade
      summary: Retry or roll back a major version upgrade, or discard the data that it has kept
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/UpgradeRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/UpgradePlan'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/backups/{id}:
    delete:
      operationId: deleteBackup
      summary: Start deleting a backup
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: id, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Backups'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /clusters/{name}/backups/{id}/verify:
    post:
      operationId: verifyBackup
      summary: Start a restore drill
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: id, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Backups'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /dns:
    get:
      operationId: getDNS
      summary: Get the zone and the DNS names of all clusters
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/DNS'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /dns/updates:
    put:
      operationId: enableDNSUpdates
      summary: Send the DNS names to an external server (RFC 2136), after a trial update
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/DNSUpdates'}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: disableDNSUpdates
      summary: Stop sending updates; the records remain on the server
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /ca:
    get:
      operationId: getCA
      summary: Get the intermediate CA that signs host certificates
      responses:
        '200':
          description: OK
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
      operationId: setCA
      summary: Replace the intermediate CA that signs host certificates
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/CAKey'}}
      responses:
        '200':
          description: OK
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
      summary: Revoke a certificate
      parameters:
        - {name: fingerprint, in: path, required: true, description: hexadecimal SHA-256, schema: {type: string}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /git-sources:
    get:
      operationId: listGitSources
      summary: List git sources
      parameters:
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/GitSources'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: addGitSource
      summary: Add or replace a git source and request a run, or plan that
      requestBody:
        content:
          application/json: {schema: {$ref: '#/components/schemas/GitSourceRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/GitSource'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /git-sources/{name}:
    get:
      operationId: getGitSource
      summary: Get a git source with the result for each file
      parameters:
        - {name: name, in: path, required: true, description: name of the git source, schema: {type: string}}
        - {$ref: '#/components/parameters/index'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/GitSource'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    delete:
      operationId: removeGitSource
      summary: Remove a git source; its clusters become manual
      parameters:
        - {name: name, in: path, required: true, description: name of the git source, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /git-sources/{name}/run:
    post:
      operationId: runGitSource
      summary: Request a synchronization, or plan one
      parameters:
        - {name: name, in: path, required: true, description: name of the git source, schema: {type: string}}
      requestBody:
        content:
          application/json: {schema: {$ref: '#/components/schemas/GitRunRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/GitSource'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /teams:
    get:
      operationId: listTeams
      summary: List the people who have access to each team's clusters
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Teams'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /postgres-teams:
    post:
      operationId: applyPostgresTeams
      summary: Create or replace the PostgresTeam resources in a manifest
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/PostgresTeamsRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/PostgresTeamsResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /postgres-teams/{name}:
    delete:
      operationId: deletePostgresTeam
      summary: Delete a PostgresTeam
      parameters:
        - {name: name, in: path, required: true, description: its metadata.name, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /instances/{name}/databases/{database}:
    delete:
      operationId: dropDatabase
      summary: Drop a database that is no longer declared
      parameters:
        - {name: name, in: path, required: true, description: name of the primary instance, schema: {type: string}}
        - {name: database, in: path, required: true, description: database name, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /instances/{name}/roles/{role}:
    delete:
      operationId: dropRole
      summary: Drop a role that is no longer declared
      parameters:
        - {name: name, in: path, required: true, description: name of the primary instance, schema: {type: string}}
        - {name: role, in: path, required: true, description: role name, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /tokens:
    get:
      operationId: listTokens
      summary: List API tokens
      responses:
        '200':
          description: OK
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
      summary: Create an API token; its text is returned only once
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/TokenRequest'}}
      responses:
        '200':
          description: OK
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
      summary: Revoke an API token
      parameters:
        - {name: name, in: path, required: true, description: token name, schema: {type: string}}
      responses:
        '200':
          description: OK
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
  /instances/{name}/pgview:
    get:
      operationId: getSample
      summary: Get the processes and resource usage of an instance, now or in the past
      description: Sizes are in bytes and rates per second. A value that could not be measured is absent.
      parameters:
        - {name: name, in: path, required: true, description: instance name, schema: {type: string}}
        - {name: at, in: query, description: 'an RFC 3339 time, or a duration before now such as 90s', schema: {type: string}}
        - {name: format, in: query, description: respond in the JSON shape of bg_mon instead, schema: {type: string, enum: [bg_mon]}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Sample'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /instances/{name}/pgview/series:
    get:
      operationId: getSeries
      summary: Summarize the history of an instance for charts
      parameters:
        - {name: name, in: path, required: true, description: instance name, schema: {type: string}}
        - {name: from, in: query, description: 'a time, or a duration before now; default: 5 minutes before the end', schema: {type: string}}
        - {name: to, in: query, description: 'a time, or a duration before now; default: now', schema: {type: string}}
        - {name: points, in: query, description: maximum number of points, schema: {type: integer, default: 300, minimum: 1, maximum: 3600}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Series'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /instances/{name}/processes/{pid}/cancel:
    post:
      operationId: cancelProcess
      summary: Cancel the query of a session
      description: Refused if the cancel could reach a commit that waits for standbys, which would then report success.
      parameters:
        - {name: name, in: path, required: true, description: instance name, schema: {type: string}}
        - {name: pid, in: path, required: true, schema: {type: integer}}
      requestBody:
        content:
          application/json: {schema: {$ref: '#/components/schemas/SignalRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/SignalResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /instances/{name}/processes/{pid}/terminate:
    post:
      operationId: terminateProcess
      summary: Terminate a session
      description: Refused for the processes of PostgreSQL and pgctl.
      parameters:
        - {name: name, in: path, required: true, description: instance name, schema: {type: string}}
        - {name: pid, in: path, required: true, schema: {type: integer}}
      requestBody:
        content:
          application/json: {schema: {$ref: '#/components/schemas/SignalRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/SignalResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '404': {$ref: '#/components/responses/NotFound'}
        '422': {$ref: '#/components/responses/Refused'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /metrics:
    get:
      operationId: getMetrics
      summary: Get the Prometheus metrics of this daemon and its instances
      description: Also served as /metrics, without the version prefix.
      responses:
        '200':
          description: OK
          content:
            text/plain: {schema: {type: string}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /vip-pools:
    get:
      operationId: listVirtualIPPools
      summary: List the pools of virtual IPs
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/VirtualIPPools'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
    post:
      operationId: addVirtualIPPool
      summary: Reserve a range of addresses for virtual IPs
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/VirtualIPPoolRequest'}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '409': {$ref: '#/components/responses/Conflict'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /vip-pools/{name}:
    delete:
      operationId: removeVirtualIPPool
      summary: Remove a pool from which no address is allocated
      parameters:
        - {name: name, in: path, required: true, description: pool name, schema: {type: string}}
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/ChangeResult'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '404': {$ref: '#/components/responses/NotFound'}
        '422': {$ref: '#/components/responses/Refused'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /snapshot:
    get:
      operationId: saveSnapshot
      summary: Download a snapshot of the replicated state
      responses:
        '200':
          description: OK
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
      summary: Restore the replicated state from a snapshot
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {description: a snapshot from GET /snapshot}}
      responses:
        '200':
          description: OK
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
  /login:
    get:
      operationId: getLoginMethods
      summary: Find out whether people can log in at an identity provider
      security: []
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/LoginMethods'}}
  /login/device:
    post:
      operationId: startLogin
      summary: Start a device login at the identity provider
      security: []
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/DeviceLogin'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '422': {$ref: '#/components/responses/Refused'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /login/token:
    post:
      operationId: grantToken
      summary: Poll for the result of a device login, or renew its token
      security: []
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: '#/components/schemas/GrantRequest'}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Grant'}}
        '400': {$ref: '#/components/responses/Invalid'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '422': {$ref: '#/components/responses/Refused'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /login/caller:
    get:
      operationId: getCaller
      summary: Get the name and rights that the credentials grant
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {$ref: '#/components/schemas/Caller'}}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Forbidden'}
        '429': {$ref: '#/components/responses/TooMany'}
        '500': {$ref: '#/components/responses/Internal'}
        '503': {$ref: '#/components/responses/Unavailable'}
  /version:
    get:
      operationId: getVersion
      summary: Get the version of the responding daemon
      security: []
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/Version'}}
  /health:
    get:
      operationId: getHealth
      summary: Check that the daemon is running
      security: []
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/json: {schema: {$ref: '#/components/schemas/DaemonHealth'}}
  /openapi.yaml:
    get:
      operationId: getOpenAPI
      summary: Get this document
      security: []
      responses:
        '200':
          description: OK
          headers: {Pgctl-Index: {$ref: '#/components/headers/Pgctl-Index'}, Pgctl-Age-Ms: {$ref: '#/components/headers/Pgctl-Age-Ms'}}
          content:
            application/yaml: {schema: {type: string}}
components:
  securitySchemes:
    certificate: {type: mutualTLS, description: client certificate signed by the CA of the installation}
    token: {type: http, scheme: bearer, description: from pgctl token create}
  headers:
    Pgctl-Index: {description: index of the state that the response was built from, schema: {type: integer}}
    Pgctl-Age-Ms: {description: maximum staleness of that state in milliseconds, schema: {type: integer}}
  parameters:
    index: {name: index, in: query, description: wait for a change after this index, schema: {type: integer}}
    wait: {name: wait, in: query, description: 'maximum wait, such as 30s; at most 60s', schema: {type: string}}
    consistent: {name: consistent, in: query, description: perform a linearizable read, schema: {type: boolean}}
    source: {name: source, in: query, description: 'git:NAME or kubernetes:CLUSTER/NAMESPACE/NAME; absent for a manual request', schema: {type: string}}
    takeOver: {name: takeOver, in: query, description: take over a cluster of another source, schema: {type: boolean}}
    keepSource: {name: keepSource, in: query, description: change a cluster of any source and leave it with that source, schema: {type: boolean}}
  responses:
    Invalid:
      description: The request is invalid; do not retry (invalid)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Unauthorized:
      description: A valid token or client certificate is required (unauthorized)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Forbidden:
      description: The role or team of the caller does not permit this (unauthorized)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    NotFound:
      description: The object does not exist; the hint may suggest a similar name (not_found)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Conflict:
      description: The request conflicts with the current state (conflict)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    TooLarge:
      description: The request body is too large (invalid)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Refused:
      description: The operation would put data at risk; the hint explains how to proceed (refused)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    TooMany:
      description: Too many requests or invalid tokens; retry later (unavailable)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Internal:
      description: Internal error (internal)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Unavailable:
      description: Temporarily unavailable, for example without a Raft quorum; retry (unavailable)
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
    Repository:
      type: object
      required: []
      properties:
        url: {type: string}
        endpoint: {type: string}
        region: {type: string}
        credentialsSecret: {type: string}
        encryptionSecret: {type: string}
    Backup:
      type: object
      required: [repository]
      properties:
        repository: {$ref: '#/components/schemas/Repository'}
        schedule: {type: string}
        verifySchedule: {type: string}
        keep: {type: integer}
        keepDays: {type: integer}
    Clone:
      type: object
      required: []
      properties:
        cluster: {type: string}
        uid: {type: string}
        time: {type: string, format: date-time}
        lsn: {type: string}
    Standby:
      type: object
      required: []
      properties:
        hosts: {type: string, description: comma-separated}
        ports: {type: string, description: one for all hosts or one for each}
        slot: {type: string}
        cluster: {type: string, description: whose backup repository is followed instead}
        uid: {type: string}
    Cutover:
      type: object
      required: [end]
      properties:
        end: {$ref: '#/components/schemas/Position'}
        holders: {type: array, items: {type: string}}
    ImportRequest:
      type: object
      required: [name, instances, standby, credentials]
      properties:
        name: {type: string}
        team: {type: string}
        instances: {type: integer}
        volumeSize: {type: string, description: by default twice the size of the source}
        standby: {$ref: '#/components/schemas/Standby'}
        credentials: {type: object, description: 'username and password of a superuser; optionally sslmode and ca.crt'}
        allowCollationChange: {type: boolean}
    ImportPlan:
      type: object
      required: [index, ageMs, source, version, bytes, secret, manifest]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        source: {type: string}
        version: {type: string}
        bytes: {type: integer}
        creates: {type: array, items: {type: string}, description: what the cluster will create on the source}
        warnings: {type: array, items: {type: string}}
        secret: {type: string, description: the name under which to store the credentials}
        manifest: {type: string}
    CutoverRequest:
      type: object
      required: []
      properties:
        checkpoint: {type: string, description: the latest checkpoint location of the stopped source}
    CutoverStatus:
      type: object
      required: [index, ageMs, ready, message]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        ready: {type: boolean}
        message: {type: string}
        pending: {type: boolean, description: the obstacle ends once the source has been shut down}
        hint: {type: string}
    Origin:
      type: object
      required: [id, clone, repository]
      properties:
        id: {type: string}
        clone: {$ref: '#/components/schemas/Clone'}
        repository: {$ref: '#/components/schemas/Repository'}
        team: {type: string}
        live: {type: boolean, description: the running source is copied instead of its backups}
        sourceUser: {type: integer}
        external: {type: boolean}
    PendingRestore:
      type: object
      required: []
      properties:
        origin: {$ref: '#/components/schemas/Origin'}
        oldPrimaryIsDead: {type: boolean}
        stopping: {type: boolean}
    Generation:
      type: object
      description: data that a restore in place has set aside
      required: [until, leadership, instances, repository]
      properties:
        until: {type: string, format: date-time}
        origin: {$ref: '#/components/schemas/Origin'}
        leadership: {$ref: '#/components/schemas/Leadership'}
        instances: {type: array, items: {$ref: '#/components/schemas/Instance'}}
        repository: {$ref: '#/components/schemas/Repository'}
        backups: {type: array, items: {$ref: '#/components/schemas/BaseBackup'}}
        version: {type: integer, description: 'PostgreSQL major version; if absent, that of the current data'}
        parameters: {type: object, additionalProperties: {type: string}}
        tuned: {type: object, additionalProperties: {type: string}}
        discarded: {type: array, items: {type: string}, description: incarnations that their hosts delete}
    Upgrade:
      type: object
      description: the latest major version upgrade; the data has version from until the phase is converting
      required: [from, to, phase, revision, step, report]
      properties:
        from: {type: integer}
        to: {type: integer}
        parameters: {type: object, additionalProperties: {type: string}}
        tuned: {type: object, additionalProperties: {type: string}}
        phase:
          type: string
          enum: [checking, rehearsing, held, waiting, preparing, stopping, converting, analyzing, finishing, completed,
            rolling back, failed]
        revision: {type: integer}
        instance: {type: string, description: does the work of the phase}
        epoch: {type: integer}
        step: {type: integer}
        progress: {type: string}
        error: {type: string}
        report: {$ref: '#/components/schemas/UpgradeReport'}
        accepted: {type: array, items: {type: string}, description: losses that an operator has agreed to}
        link: {type: boolean, description: pg_upgrade links the files instead of copying them}
        stopped: {type: string, format: date-time}
        downtime: {type: number, description: in seconds}
    UpgradeReport:
      type: object
      required: []
      properties:
        size: {type: integer, description: in bytes}
        superuser: {type: string}
        extensions: {type: array, items: {type: string}}
        losses: {type: array, items: {type: string}}
        seconds: {type: number, description: duration of pg_upgrade in the rehearsal}
        copySeconds: {type: number}
        notes: {type: array, items: {type: string}}
    UpgradeRequest:
      type: object
      required: [action]
      properties:
        action: {type: string, enum: [retry, rollback, discard]}
        acceptLosses: {type: boolean}
        oldPrimaryIsDead: {type: boolean, description: no instance on an unreachable host is running}
        dryRun: {type: boolean}
        revision: {type: integer, description: 'if set, the cluster must still have this revision'}
    UpgradePlan:
      type: object
      required: [index, ageMs, summary, revision]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        summary: {type: string}
        steps: {type: array, items: {type: string}}
        revision: {type: integer}
    Instance:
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
        moveTo: {type: string, description: host of the instance that replaces it}
        pool: {type: string, description: its storage pool if the spec has named another one since}
        revision: {type: integer}
    RestoreRequest:
      type: object
      required: []
      properties:
        time: {type: string, format: date-time}
        lsn: {type: string}
        undo: {type: boolean, description: 'cancel a pending restore, or return to the data that was last replaced'}
        oldPrimaryIsDead: {type: boolean, description: no instance on an unreachable host is running}
        dryRun: {type: boolean}
        revision: {type: integer, description: 'if set, the cluster must still have this revision'}
    RestorePlan:
      type: object
      required: [index, ageMs, summary, revision]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        summary: {type: string}
        steps: {type: array, items: {type: string}}
        revision: {type: integer}
        origin: {type: string, description: the ID of the cluster's origin once the plan has been carried out}
    BaseBackup:
      type: object
      required: [id, instance, version, timeline, start, end, finished, size, stored]
      properties:
        id: {type: string}
        instance: {type: string}
        version: {type: string}
        timeline: {type: integer}
        start: {type: string}
        end: {type: string}
        finished: {type: string, format: date-time}
        size: {type: integer}
        stored: {type: integer}
    LogicalBackup:
      type: object
      required: []
      properties:
        enabled: {type: boolean}
        schedule: {type: string}
        retention: {type: string}
    Dump:
      type: object
      required: [id, instance, finished, size, stored]
      properties:
        id: {type: string}
        instance: {type: string}
        finished: {type: string, format: date-time}
        size: {type: integer}
        stored: {type: integer}
    BackupTask:
      type: object
      required: [id, action]
      properties:
        id: {type: integer}
        action: {type: string}
        backup: {type: string}
        instance: {type: string}
        progress: {type: string}
        finished: {type: string, format: date-time}
        seconds: {type: number}
        error: {type: string}
        failures: {type: integer}
    BackupState:
      type: object
      required: [revision]
      properties:
        revision: {type: integer}
        backups: {type: array, items: {$ref: '#/components/schemas/BaseBackup'}}
        dumps: {type: array, items: {$ref: '#/components/schemas/Dump'}}
        task: {$ref: '#/components/schemas/BackupTask'}
        ended: {type: array, items: {$ref: '#/components/schemas/BackupTask'}}
        verified: {$ref: '#/components/schemas/BackupTask'}
        flushWanted: {type: integer}
        flushed: {type: integer}
    Backups:
      type: object
      required: [index, ageMs, revision]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        revision: {type: integer}
        backups: {type: array, items: {$ref: '#/components/schemas/BaseBackup'}}
        dumps: {type: array, items: {$ref: '#/components/schemas/Dump'}}
        task: {$ref: '#/components/schemas/BackupTask'}
        ended: {type: array, items: {$ref: '#/components/schemas/BackupTask'}}
        verified: {$ref: '#/components/schemas/BackupTask'}
        flushWanted: {type: integer}
        flushed: {type: integer}
    Archive:
      type: object
      required: []
      properties:
        directory: {type: string}
    Sample:
      type: object
      required: [instance, cluster, time, status, host, partitions, processes]
      properties:
        instance: {type: string}
        cluster: {type: string}
        time: {type: string, format: date-time, description: 'by the clock of the instance''s host'}
        status: {type: string, enum: [running, unresponsive, stopped]}
        problem: {type: string}
        historyProblem: {type: string}
        host: {$ref: '#/components/schemas/HostUsage'}
        partitions: {type: array, items: {$ref: '#/components/schemas/Partition'}}
        connections: {$ref: '#/components/schemas/Connections'}
        postgres: {$ref: '#/components/schemas/Statistics'}
        processes: {type: array, items: {$ref: '#/components/schemas/Process'}, description: 'by PID; all but the sampler''s own session'}
    HostUsage:
      type: object
      required: [name]
      properties:
        name: {type: string}
        kernel: {type: string, description: 'release, such as "6.1.0-18-amd64"'}
        cores: {type: integer}
        bootTime: {type: integer, description: 'seconds since the Unix epoch'}
        cpu: {$ref: '#/components/schemas/CPU'}
        load: {type: array, items: {type: number}, description: 'averages over 1, 5 and 15 minutes'}
        memory: {$ref: '#/components/schemas/Memory'}
        pressure: {$ref: '#/components/schemas/Pressure'}
    CPU:
      type: object
      required: [user, nice, system, idle, iowait, steal]
      properties:
        user: {type: number}
        nice: {type: number}
        system: {type: number, description: 'includes interrupts'}
        idle: {type: number}
        iowait: {type: number}
        steal: {type: number}
    Memory:
      type: object
      required: []
      properties:
        total: {type: integer}
        free: {type: integer}
        available: {type: integer}
        buffers: {type: integer}
        cached: {type: integer}
        dirty: {type: integer}
        commitLimit: {type: integer}
        committed: {type: integer}
    Pressure:
      type: object
      required: []
      properties:
        cpu: {type: number}
        memory: {type: number}
        io: {type: number}
    Partition:
      type: object
      required: [type, path]
      properties:
        type: {type: string, description: '"data" or "wal"'}
        path: {type: string}
        size: {type: integer, description: 'of the directory, measured every few minutes; data excludes WAL'}
        device: {type: string, description: 'block device, such as "nvme0n1p2"'}
        total: {type: integer}
        free: {type: integer, description: 'available to PostgreSQL'}
        untilFullMs: {type: integer, description: 'at the recent rate; absent unless free space is shrinking'}
        read: {type: integer}
        write: {type: integer}
        awaitMs: {type: number, description: 'mean duration of a request; absent if there was none'}
    Connections:
      type: object
      required: [active, idleInTransaction, blocked, total]
      properties:
        active: {type: integer, description: 'not idle, so including IdleInTransaction and Blocked'}
        idleInTransaction: {type: integer}
        blocked: {type: integer, description: 'waiting for a lock'}
        total: {type: integer}
        max: {type: integer, description: 'max_connections'}
    Process:
      type: object
      required: [pid, started]
      properties:
        pid: {type: integer}
        started: {type: integer}
        type: {type: string}
        blockedBy: {type: array, items: {type: integer}, description: 'pg_blocking_pids; 0 is a prepared transaction'}
        leader: {type: integer, description: 'PID of the backend that a parallel worker works for'}
        osState: {type: string, description: 'as in ps: R, S, D or T'}
        utime: {type: integer, description: 'percent of one core'}
        stime: {type: integer, description: 'percent of one core'}
        read: {type: integer, description: 'from storage, not from the page cache'}
        write: {type: integer, description: 'to storage, counted when a page becomes dirty'}
        privateMemory: {type: integer, description: 'RssAnon, which excludes shared buffers'}
        state: {type: string, description: 'as in pg_stat_activity'}
        transactionAgeMs: {type: integer}
        queryAgeMs: {type: integer}
        waitEventType: {type: string}
        waitEvent: {type: string}
        database: {type: string}
        user: {type: string}
        application: {type: string}
        client: {type: string, description: 'IP address'}
        query: {type: string}
    Statistics:
      type: object
      required: [time, version, role, startTime, xidsLeft, multiXactsLeft]
      properties:
        time: {type: string, format: date-time}
        version: {type: string}
        role: {type: string, description: '"primary" or "standby"'}
        startTime: {type: string, format: date-time}
        commits: {type: number, description: 'per second, including pgctl''s own checks'}
        rollbacks: {type: number, description: 'per second'}
        wal: {type: integer, description: 'written per second, or replayed on a standby'}
        replayLagBytes: {type: integer}
        xidsLeft: {type: integer}
        multiXactsLeft: {type: integer}
        replication: {type: array, items: {$ref: '#/components/schemas/ReplicationLag'}}
        slots: {type: array, items: {$ref: '#/components/schemas/ReplicationSlot'}}
        vacuums: {type: array, items: {$ref: '#/components/schemas/Vacuum'}}
        statements: {type: array, items: {$ref: '#/components/schemas/Statement'}}
    ReplicationLag:
      type: object
      required: [name, state, syncState]
      properties:
        name: {type: string, description: 'application_name'}
        state: {type: string}
        syncState: {type: string}
        lagBytes: {type: integer, description: 'WAL not yet replayed'}
        lagMs: {type: integer, description: 'replay_lag'}
    ReplicationSlot:
      type: object
      required: [name, type, active]
      properties:
        name: {type: string}
        type: {type: string}
        active: {type: boolean}
        plugin: {type: string}
        walStatus: {type: string}
        retainedBytes: {type: integer}
    Vacuum:
      type: object
      required: [pid, database, relationId, phase, blocksTotal, blocksScanned]
      properties:
        pid: {type: integer}
        database: {type: string}
        relationId: {type: integer, description: 'OID in that database'}
        phase: {type: string}
        blocksTotal: {type: integer}
        blocksScanned: {type: integer}
    Statement:
      type: object
      required: [query, database, user, calls, timeMs]
      properties:
        query: {type: string}
        database: {type: string}
        user: {type: string}
        calls: {type: number, description: 'per second'}
        timeMs: {type: number, description: 'execution time per second'}
    Series:
      type: object
      required: [instance, from, to, stepMs, points]
      properties:
        instance: {type: string}
        oldest: {type: string, format: date-time, description: 'earliest moment in the history'}
        from: {type: string, format: date-time}
        to: {type: string, format: date-time}
        stepMs: {type: integer}
        points: {type: array, items: {$ref: '#/components/schemas/Point'}, description: 'oldest first; steps without samples are left out'}
    Point:
      type: object
      required: [time, status]
      properties:
        time: {type: string, format: date-time, description: 'of the first sample; valid as ?at='}
        status: {type: string, enum: [running, unresponsive, stopped], description: 'the worst'}
        cpuUser: {type: number, description: 'includes nice'}
        cpuSystem: {type: number}
        cpuIowait: {type: number}
        cpuSteal: {type: number}
        load: {type: number}
        memoryUsed: {type: number, description: 'total less available'}
        cpu: {type: number, description: 'all processes, in percent of one core'}
        read: {type: number}
        write: {type: number}
        transactions: {type: number}
        wal: {type: number}
        connections: {type: number}
        active: {type: number}
        blocked: {type: number}
    SignalRequest:
      type: object
      required: []
      properties:
        started: {type: integer}
    SignalResult:
      type: object
      required: [message]
      properties:
        message: {type: string}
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
          enum: [none, create, reload, endpoints, sql, sync rule, add instance, start, restart, remove instance, stop,
            disconnect, limit memory, change team, promote, major upgrade]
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
      required: [name, spec, port, revision, volumes]
      properties:
        name: {type: string}
        namespace: {type: string}
        team: {type: string}
        labels: {type: object, additionalProperties: {type: string}}
        annotations: {type: object, additionalProperties: {type: string}}
        spec: {$ref: '#/components/schemas/ClusterSpec'}
        source: {type: string, readOnly: true, description: 'git:NAME or kubernetes:CLUSTER/NAMESPACE/NAME; absent if manual'}
        port: {type: integer}
        revision: {type: integer}
        deleted: {$ref: '#/components/schemas/Deletion'}
        osUser: {type: integer, description: ID of the cluster's own OS user and group, if it has them}
        poolerPort: {type: integer}
        replicaPoolerPort: {type: integer}
        virtualIPs: {type: array, items: {$ref: '#/components/schemas/VirtualIP'}}
        virtualIPError: {type: string, description: why a requested virtual IP is missing}
        volumes: {$ref: '#/components/schemas/VolumeStatus'}
        origin: {$ref: '#/components/schemas/Origin'}
        cutover: {$ref: '#/components/schemas/Cutover'}
        backups: {$ref: '#/components/schemas/BackupState'}
        restore: {$ref: '#/components/schemas/PendingRestore'}
        replaced: {type: array, items: {$ref: '#/components/schemas/Generation'}}
        tuned: {type: object, additionalProperties: {type: string}, description: the parameters that were derived}
        reserved: {type: array, items: {type: string}, readOnly: true, description: hosts with room for unplaced instances}
        upgrade: {$ref: '#/components/schemas/Upgrade'}
        rollback: {$ref: '#/components/schemas/Rollback'}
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
        drift: {type: array, items: {type: string}, description: where the instances differ from the stored spec}
        missingSecrets: {type: array, items: {$ref: '#/components/schemas/MissingSecret'}}
        wait: {$ref: '#/components/schemas/Wait'}
        newHosts: {type: array, items: {type: string}, description: the hosts that would get the new instances now}
        dnsName: {type: string, description: of the primary}
        warnings: {type: array, items: {type: string}}
        revision: {type: integer}
    ClusterSpec:
      type: object
      required: [version, instances, durability, placement, archive, backup, logicalBackup, clone, resources, pooler, tls, rotation,
        autoGrow, walVolume, standby]
      properties:
        version: {type: integer}
        instances: {type: integer}
        parameters: {type: object, additionalProperties: {type: string}}
        tuningProfile: {type: string, enum: [oltp, olap, mixed]}
        initdb: {type: object, additionalProperties: {type: string}}
        hba: {type: array, items: {type: string}}
        allowedSources: {type: array, items: {type: string}}
        users: {type: object, additionalProperties: {type: array, items: {type: string}}}
        databases: {type: object, additionalProperties: {type: string}}
        preparedDatabases:
          type: object
          additionalProperties:
            type: object
            properties:
              defaultUsers: {type: boolean}
              extensions: {type: object, description: the schema of each extension, additionalProperties: {type: string}}
              schemas:
                type: object
                additionalProperties: {type: object, properties: {defaultRoles: {type: boolean}, defaultUsers: {type: boolean}}}
        slots:
          type: object
          description: permanent replication slots; one without a database is physical
          additionalProperties: {type: object, properties: {database: {type: string}, plugin: {type: string}}}
        maintenanceWindows: {type: array, items: {type: string, examples: ['Sat:23:00-02:00']}, description: in UTC}
        volumeSize: {type: string}
        pool: {type: string, description: storage pool for new instances; empty selects the default directory}
        autoGrow: {$ref: '#/components/schemas/AutoGrow'}
        walVolume: {$ref: '#/components/schemas/Volume'}
        durability: {$ref: '#/components/schemas/Durability'}
        placement: {$ref: '#/components/schemas/Placement'}
        tags: {type: object, additionalProperties: {type: object}}
        tls: {$ref: '#/components/schemas/TLS'}
        rotation: {$ref: '#/components/schemas/Rotation'}
        archive: {$ref: '#/components/schemas/Archive'}
        backup: {$ref: '#/components/schemas/Backup'}
        logicalBackup: {$ref: '#/components/schemas/LogicalBackup'}
        clone: {$ref: '#/components/schemas/Clone'}
        standby: {$ref: '#/components/schemas/Standby'}
        pooler: {$ref: '#/components/schemas/Pooler'}
        virtualIPs:
          type: object
          description: a key per service with virtual IPs, and its fixed addresses
          additionalProperties: {type: [array, 'null'], items: {type: string}}
        resources: {$ref: '#/components/schemas/Resources'}
    ClusterStatus:
      type: object
      required: [name, health, summary, problems]
      properties:
        backups: {type: string, description: the recovery window and the last restore drill}
        volumes: {type: string, description: use of the fullest enforced volume of each kind}
        name: {type: string}
        health: {type: string, enum: [healthy, degraded, down, stopped]}
        summary: {type: string}
        primary: {type: string}
        epoch: {type: integer}
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, following, unknown]}
        problems: {type: array, items: {$ref: '#/components/schemas/Problem'}}
        noHeartbeats: {type: boolean}
        notes: {type: array, items: {type: string}}
        maintenance: {$ref: '#/components/schemas/MaintenanceStatus'}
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
        lastBackup: {type: string, format: date-time, description: absent without a base backup}
        source: {type: string}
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
        kept: {type: integer, description: elapsed part of keep in nanoseconds}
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
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, following, unknown]}
        primary: {oneOf: [{$ref: '#/components/schemas/Endpoint'}, {type: 'null'}]}
        standbys: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
        readWrite: {$ref: '#/components/schemas/ConnStrings'}
        readOnly: {$ref: '#/components/schemas/ConnStrings'}
        primaryVIPs: {type: array, items: {$ref: '#/components/schemas/VIPEndpoint'}}
        replicaVIPs: {type: array, items: {$ref: '#/components/schemas/VIPEndpoint'}}
        pooler: {$ref: '#/components/schemas/PoolerEndpoints'}
        replicaPooler: {$ref: '#/components/schemas/PoolerEndpoints'}
        primaryDNSName: {type: string, description: Resolves to the primary. Present only if DNS is configured.}
        replicaDNSName: {type: string, description: Resolves to the standbys. Present only if DNS is configured.}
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
        details: {type: array, items: {$ref: '#/components/schemas/Error'}, description: the problems that the message lists}
    Converted:
      type: object
      required: [document]
      properties:
        document: {type: object, description: a manifest}
        warnings: {type: array, items: {type: string}}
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
    Logs:
      type: object
      required: [index, ageMs, entries, cursor]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        entries: {type: array, description: oldest first, items: {$ref: '#/components/schemas/LogEntry'}}
        cursor: {type: string}
        more: {type: boolean, description: further entries may exist already}
        problems: {type: array, items: {$ref: '#/components/schemas/LogProblem'}}
    LogEntry:
      type: object
      required: [instance, message]
      properties:
        time: {type: string, format: date-time}
        instance: {type: string}
        pid: {type: integer}
        severity: {type: string, description: absent for the output of other programs}
        session: {type: string, description: the line prefix without time and PID}
        message: {type: string}
        details: {type: string, description: 'the DETAIL, HINT, CONTEXT and STATEMENT lines'}
        truncated: {type: boolean, description: the entry exceeded 32 KiB}
    LogProblem:
      type: object
      description: the reason why entries of an instance are missing
      required: [instance, message]
      properties:
        instance: {type: string}
        message: {type: string}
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
        mayServe: {type: string, description: 'eligibility for the Raft group: auto, always or never'}
        incarnation: {type: string, description: identifies the Raft data directory of a server}
        version: {type: string}
        level: {type: integer, description: highest store feature level that the host supports}
        pools: {type: array, items: {type: string}, description: names of additional storage pools}
        enforcingPools: {type: array, items: {type: string}, description: the pools that enforce the sizes of volumes}
        postgres: {type: array, items: {$ref: '#/components/schemas/PostgresVersion'}}
        locales: {type: array, items: {type: string}, description: locales of the C library; absent if unknown}
        pgbouncer: {type: string, description: installed version of PgBouncer}
        subnets: {type: array, items: {type: string}, description: subnets in which the host can hold virtual IPs}
        capacity: {$ref: '#/components/schemas/Capacity'}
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
        moveTo: {type: string, description: host of the instance that replaces it}
        pool: {type: string, description: its storage pool if the spec has named another one since}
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
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, following, unknown]}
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
        reservedTimeline: {type: integer, description: highest timeline that came from a promotion outside pgctl}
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
        state: {type: string, description: 'running, starting, stopped, creating, failed or unreachable'}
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
        restartHeld: {type: boolean, description: the pending restart waits for an operator}
        limitsRaised: {type: boolean, description: a standby keeps the higher limits of its primary}
        specError: {type: string, description: why the spec or some of its parameters cannot take effect}
        specErrorRevision: {type: integer}
        loginError: {type: string, description: a setting that makes the logins of clients fail}
        lastError: {type: string, description: why the last attempt to create or start PostgreSQL failed}
        guardArmed: {type: boolean}
        diskFull: {type: boolean}
        guardError: {type: string}
        failsafePrimary: {type: string}
        archived: {type: string, examples: [16/B3000000]}
        archiveError: {type: string}
        poolerError: {type: string}
        volumes: {type: array, items: {$ref: '#/components/schemas/VolumeUsage'}}
        vacuumBlocker: {type: string}
        divergedWAL: {$ref: '#/components/schemas/DivergedWAL'}
        ageMs: {type: integer}
    Volume:
      type: object
      required: [autoGrow]
      properties:
        size: {type: string, examples: [8Gi]}
        pool: {type: string}
        autoGrow: {$ref: '#/components/schemas/AutoGrow'}
    AutoGrow:
      type: object
      properties:
        maximum: {type: string, examples: [100Gi]}
        threshold: {type: integer, description: percent in use at which the volume grows; 80 if absent}
    VolumeStatus:
      type: object
      properties:
        grown: {type: object, additionalProperties: {type: integer}, description: bytes reached by automatic growth}
        errors: {type: object, additionalProperties: {type: string}, description: by instance}
    VolumeUsage:
      type: object
      required: [kind, sizeBytes, usedBytes]
      properties:
        kind: {type: string, enum: [data, wal]}
        pool: {type: string}
        enforced: {type: boolean, description: otherwise usedBytes may exceed sizeBytes}
        sizeBytes: {type: integer}
        usedBytes: {type: integer}
    DivergedWAL:
      type: object
      description: WAL that an instance had but the primary did not, kept when the instance was rewound or reinitialized
      required: [timeline, from, to, commits]
      properties:
        timeline: {type: integer}
        from: {type: string, examples: [16/B374D848]}
        to: {type: string, examples: [16/B3750000]}
        commits: {type: integer, description: number of commit records}
        partial: {type: boolean, description: only part of the range was kept}
        dir: {type: string, description: directory on the instance's host}
    PromotionRequest:
      type: object
      required: []
      properties:
        to: {type: string}
        allowDataLoss: {type: boolean}
        oldPrimaryIsDead: {type: boolean}
        now: {type: boolean, description: allow a switchover outside the maintenance window}
    MaintenanceStatus:
      type: object
      required: [summary, open]
      properties:
        summary: {type: string}
        windows: {type: array, items: {type: string}}
        default: {type: boolean, description: the windows are those of the installation}
        open: {type: boolean, description: 'a window is open, or there is none'}
        nextWindow: {type: string, format: date-time}
        pending: {type: array, items: {type: string}, description: planned work that is not finished}
        running: {type: boolean}
        wait: {$ref: '#/components/schemas/Wait'}
        failure: {type: string, description: holds back the same change in other clusters}
    Wait:
      type: object
      description: why planned work does not begin yet
      required: [for, message]
      properties:
        for: {type: string, enum: [window, workers, failure]}
        until: {type: string, format: date-time}
        cluster: {type: string, description: 'in which the change failed, unless it belongs to another team'}
        message: {type: string}
    MaintenanceRequest:
      type: object
      required: [action]
      properties:
        action: {type: string, enum: [pause, resume, reload, restart, reinit, switchover, cancel, start, continue]}
        now: {type: boolean, description: restart without waiting for the maintenance window}
        upgrade: {type: boolean, description: the restart is part of a minor upgrade of many clusters}
        work: {type: string, enum: [restart, upgrade], description: 'the only kind of work to start; restart includes switchovers'}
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
    Pooler:
      type: object
      required: [resources]
      properties:
        primary: {type: boolean}
        replica: {type: boolean}
        instances: {type: integer}
        mode: {type: string, enum: [transaction, session]}
        user: {type: string}
        schema: {type: string}
        maxDBConnections: {type: integer}
        resources: {$ref: '#/components/schemas/Resources'}
    PoolerEndpoints:
      type: object
      required: [mode, endpoints]
      properties:
        dnsName: {type: string, description: Present only if DNS is configured.}
        mode: {type: string, enum: [transaction, session]}
        endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
        virtualIPs: {type: array, items: {$ref: '#/components/schemas/VIPEndpoint'}}
    VIPEndpoint:
      type: object
      required: [address, port]
      properties:
        address: {type: string}
        port: {type: integer}
        host: {type: string, description: absent while no host in the subnet provides the service}
    VirtualIPPoolDetail:
      type: object
      required: [name, subnet, first, last, hosts, allocated]
      properties:
        name: {type: string}
        subnet: {type: string}
        first: {type: string}
        last: {type: string}
        hosts: {type: array, items: {type: string}, description: hosts with an interface in the subnet}
        allocated: {type: object, additionalProperties: {type: string}, description: CLUSTER/SERVICE by address}
    VirtualIPPoolRequest:
      type: object
      required: [name, range]
      properties:
        name: {type: string}
        range: {type: string, examples: [10.0.1.100-10.0.1.150, 10.0.1.128/28]}
    VirtualIPPools:
      type: object
      required: [index, ageMs, pools]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        pools: {type: array, items: {$ref: '#/components/schemas/VirtualIPPoolDetail'}}
    VirtualIP:
      type: object
      required: [service, address, subnet]
      properties:
        service: {type: string, enum: [primary, replica, pooler, replicaPooler]}
        address: {type: string}
        subnet: {type: string}
        host: {type: string, description: chosen holder; absent for the primary's address, which follows the primary}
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
        libraries: {type: array, items: {type: string}, description: files in $libdir; absent if unknown}
        extensions: {type: array, items: {type: string}, description: absent if unknown}
        lacksPam: {type: boolean, description: the server was built without PAM}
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
        drift: {type: boolean, description: the settings of an instance differ from the spec}
        needsOperator: {type: boolean, description: waiting does not resolve the problem}
        silentHost: {type: boolean, description: 'the instance is not the primary, and its host has stopped reporting it'}
    Rollback:
      type: object
      description: A change of parameters that was undone because an instance failed to start with it. Read-only.
      required: [parameters, instance, reason]
      properties:
        parameters: {type: array, items: {type: string}}
        instance: {type: string}
        reason: {type: string}
    RecoverRequest:
      type: object
      required: [lost]
      properties:
        lost: {type: array, description: names of all other servers, items: {type: string}}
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
        roundTripUs: {type: integer, description: round-trip time from the responding server in microseconds}
    Servers:
      type: object
      required: [index, ageMs, servers]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        servers: {type: array, items: {$ref: '#/components/schemas/Server'}}
        change: {type: string, description: membership change that is pending or in progress}
        advice: {type: string, description: how to improve fault tolerance}
        detectionTimeoutMs: {type: integer, description: time without contact with the Raft leader before an election}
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
        backups: {type: string, description: the recovery window and the last restore drill}
        volumes: {type: string, description: use of the fullest enforced volume of each kind}
        index: {type: integer}
        ageMs: {type: integer}
        name: {type: string}
        health: {type: string, enum: [healthy, degraded, down, stopped]}
        summary: {type: string}
        primary: {type: string}
        epoch: {type: integer}
        phase: {type: string, examples: [bootstrapping, steady, recruiting, promoting, following, unknown]}
        problems: {type: array, items: {$ref: '#/components/schemas/Problem'}}
        noHeartbeats: {type: boolean}
        notes: {type: array, items: {type: string}}
        maintenance: {$ref: '#/components/schemas/MaintenanceStatus'}
    Plan:
      type: object
      required: [index, ageMs, hosts, moves, skipped]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        hosts: {type: array, items: {$ref: '#/components/schemas/HostLoad'}}
        moves: {type: array, items: {$ref: '#/components/schemas/Move'}, description: 'request each with POST /clusters/{name}/switchover'}
        skipped: {type: array, items: {$ref: '#/components/schemas/SkippedCluster'}}
    HostLoad:
      type: object
      required: [name, before, after]
      properties:
        name: {type: string}
        before: {type: integer, description: number of primaries now}
        after: {type: integer, description: number of primaries after the moves}
    Move:
      type: object
      required: [cluster, from, to]
      properties:
        cluster: {type: string}
        from: {$ref: '#/components/schemas/InstanceRef'}
        to: {$ref: '#/components/schemas/InstanceRef'}
    SkippedCluster:
      type: object
      required: [cluster, reason]
      properties:
        cluster: {type: string}
        reason: {type: string}
    Statuses:
      type: object
      required: [index, ageMs, clusters]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        clusters: {type: array, items: {$ref: '#/components/schemas/ClusterStatus'}}
    DSN:
      type: object
      required: [driver, via, user, database, dsn, index, ageMs]
      properties:
        driver: {type: string}
        via: {type: string}
        user: {type: string}
        database: {type: string}
        dsn: {type: string, description: a URI or JDBC URL}
        keywords: {type: string, description: keyword/value format; libpq and pgx only}
        service: {type: string, description: body of a section of pg_service.conf; libpq only}
        warnings: {type: array, items: {type: string}}
        index: {type: integer}
        ageMs: {type: integer}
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
        expires: {type: string, description: 'validity, such as 30d; default 90d'}
    GitSources:
      type: object
      required: [index, ageMs, sources]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        sources: {type: array, items: {$ref: '#/components/schemas/GitSync'}}
    GitSource:
      type: object
      required: [index, ageMs, config, revision, status]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        config: {$ref: '#/components/schemas/GitConfig'}
        revision: {type: integer, description: index of the last change of config or request for a run}
        run: {$ref: '#/components/schemas/GitRun'}
        status: {$ref: '#/components/schemas/GitStatus'}
    GitSync:
      type: object
      required: [config, revision, status]
      properties:
        config: {$ref: '#/components/schemas/GitConfig'}
        revision: {type: integer, description: index of the last change of config or request for a run}
        run: {$ref: '#/components/schemas/GitRun'}
        status: {$ref: '#/components/schemas/GitStatus'}
    GitConfig:
      type: object
      required: [name, url]
      properties:
        name: {type: string}
        url: {type: string, description: 'https://, ssh://, USER@HOST:PATH, or an absolute path on the servers'}
        branch: {type: string}
        path: {type: string}
        secret: {type: string, description: name of the secret with the credentials}
        interval: {type: string, description: default 1m}
        role: {type: string, enum: [operator, admin]}
        team: {type: string}
        prune: {type: boolean}
        correctDrift: {type: boolean}
    GitRun:
      type: object
      properties:
        takeOver: {type: boolean, description: take over declared clusters that have another source}
        correctDrift: {type: boolean}
        confirmPrune: {type: integer, description: allow a mass deletion of exactly this many clusters}
    GitRunRequest:
      type: object
      properties:
        takeOver: {type: boolean, description: take over declared clusters that have another source}
        correctDrift: {type: boolean}
        confirmPrune: {type: integer, description: allow a mass deletion of exactly this many clusters}
        dryRun: {type: boolean}
    GitSourceRequest:
      type: object
      required: [config]
      properties:
        config: {$ref: '#/components/schemas/GitConfig'}
        replace: {type: boolean}
        takeOver: {type: boolean, description: take over declared clusters that have another source}
        correctDrift: {type: boolean}
        confirmPrune: {type: integer, description: allow a mass deletion of exactly this many clusters}
        dryRun: {type: boolean}
    GitStatus:
      type: object
      required: [revision, state]
      properties:
        revision: {type: integer, description: the revision of the source that it is about}
        changed: {type: string, format: date-time}
        state: {type: string, enum: [pending, synced, drifted, failed, skipped]}
        error: {type: string, description: why the repository could not be read}
        commit: {type: string}
        files: {type: array, items: {$ref: '#/components/schemas/GitFile'}}
        orphans: {type: array, items: {$ref: '#/components/schemas/GitOrphan'}}
        teams: {type: array, items: {type: string}}
    GitFile:
      type: object
      required: [path, state]
      properties:
        path: {type: string}
        state: {type: string, enum: [pending, synced, drifted, failed, skipped]}
        message: {type: string}
        clusters: {type: array, items: {type: string}}
        teams: {type: array, items: {type: string}}
        hash: {type: string}
        applied: {type: boolean, description: this content has been applied}
    GitOrphan:
      type: object
      required: [kind, name, state, message]
      properties:
        kind: {type: string, enum: [cluster, PostgresTeam]}
        name: {type: string}
        state: {type: string, enum: [pending, synced, drifted, failed, skipped]}
        message: {type: string}
    Teams:
      type: object
      required: [index, ageMs, teams]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        teams: {type: array, items: {$ref: '#/components/schemas/TeamAccess'}}
        postgresTeams: {type: array, items: {$ref: '#/components/schemas/PostgresTeam'}}
    TeamAccess:
      type: object
      required: [id]
      properties:
        id: {type: string}
        members: {type: array, items: {type: string}}
        superusers: {type: array, items: {type: string}}
        problem: {type: string, description: of the last request to the teams API}
    PostgresTeam:
      type: object
      required: [name]
      properties:
        name: {type: string}
        additionalTeams: {type: object, additionalProperties: {type: array, items: {type: string}}}
        additionalSuperuserTeams: {type: object, additionalProperties: {type: array, items: {type: string}}}
        additionalMembers: {type: object, additionalProperties: {type: array, items: {type: string}}}
    PostgresTeamsRequest:
      type: object
      required: [manifest]
      properties:
        manifest: {type: string, description: YAML or JSON with objects of kind PostgresTeam}
        dryRun: {type: boolean}
    PostgresTeamsResult:
      type: object
      required: [index, ageMs, changes]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        changes: {type: array, items: {type: string}}
        warnings: {type: array, items: {type: string}}
    Secret:
      type: object
      required: [name, data]
      properties:
        team: {type: string}
        name: {type: string}
        data: {type: object, additionalProperties: {type: string, contentEncoding: base64}}
    SecretDetail:
      type: object
      required: [index, ageMs, name, data]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        team: {type: string}
        name: {type: string}
        data: {type: object, additionalProperties: {type: string, contentEncoding: base64}}
    Secrets:
      type: object
      required: [index, ageMs, secrets]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        secrets: {type: array, items: {$ref: '#/components/schemas/SecretEntry'}}
    SecretEntry:
      type: object
      required: [name, keys]
      properties:
        team: {type: string}
        name: {type: string}
        keys: {type: array, items: {type: string}}
        updated: {type: string, format: date-time}
        usedBy: {type: array, items: {type: string}}
        revision: {type: integer, description: Changes whenever the values do}
    SecretsRequest:
      type: object
      required: [secrets]
      properties:
        secrets: {type: array, items: {$ref: '#/components/schemas/Secret'}}
        dryRun: {type: boolean}
    SecretsResult:
      type: object
      required: [index, ageMs, secrets]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        secrets: {type: array, items: {$ref: '#/components/schemas/SecretPlan'}}
    SecretPlan:
      type: object
      required: [name, action]
      properties:
        team: {type: string}
        name: {type: string}
        action: {type: string, enum: [create, change, none]}
        keys: {type: array, items: {type: string}}
    MissingSecret:
      type: object
      required: [name, field, message]
      properties:
        team: {type: string}
        name: {type: string}
        field: {type: string}
        message: {type: string}
    SettingsResult:
      type: object
      required: [index, ageMs, changes]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        changes: {type: array, items: {$ref: '#/components/schemas/Change'}}
        warnings: {type: array, items: {type: string}}
    TLS:
      type: object
      properties:
        secretName: {type: string}
        certificateFile: {type: string}
        privateKeyFile: {type: string}
        caFile: {type: string}
        caSecretName: {type: string}
    Rotation:
      type: object
      properties:
        newLogin: {type: array, items: {type: string}}
        inPlace: {type: array, items: {type: string}}
        never: {type: array, items: {type: string}}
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
    LoginMethods:
      type: object
      required: [oidc]
      properties:
        oidc: {type: boolean}
    DeviceLogin:
      type: object
      required: [url, userCode, deviceCode, intervalSeconds]
      properties:
        url: {type: string, description: where the person signs in}
        userCode: {type: string}
        deviceCode: {type: string}
        intervalSeconds: {type: integer, description: time between polls}
    GrantRequest:
      type: object
      properties:
        deviceCode: {type: string}
        refreshToken: {type: string}
    Grant:
      type: object
      properties:
        token: {type: string, description: absent until the person has signed in}
        expires: {type: string, format: date-time, description: when to renew the token}
        refreshToken: {type: string}
        slowDown: {type: boolean, description: add 5 seconds to the interval}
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
        outcome: {type: string, description: 'done, requested, or an error code'}
    CA:
      type: object
      required: [index, ageMs, certificate]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        certificate: {type: string, description: PEM}
    DNS:
      type: object
      required: [index, ageMs, zone, clusters]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        zone: {type: string}
        updateServer: {type: string, description: 'host:port that receives dynamic updates'}
        clusters: {type: array, items: {$ref: '#/components/schemas/DNSNames'}}
    DNSNames:
      type: object
      required: [cluster, primary, replica, port]
      properties:
        cluster: {type: string}
        primary: {type: string, description: empty if it would be too long or another cluster has it}
        replica: {type: string, description: empty if it would be too long or another cluster has it}
        port: {type: integer}
    DNSUpdates:
      type: object
      required: [server, keyName, algorithm, secret]
      properties:
        server: {type: string, description: 'host or host:port'}
        keyName: {type: string}
        algorithm: {type: string, enum: [hmac-sha1, hmac-sha224, hmac-sha256, hmac-sha384, hmac-sha512]}
        secret: {type: string, description: base64; stored encrypted}
    CAKey:
      type: object
      required: [certificate, key]
      properties:
        certificate: {type: string, description: PEM; signed by the root CA}
        key: {type: string, description: PEM; stored encrypted}
    JoinRequest:
      type: object
      required: [name, address, key]
      properties:
        name: {type: string}
        address: {type: string, description: IP address for applications and other hosts}
        key: {type: string, description: 'public key, PEM'}
    JoinResponse:
      type: object
      required: [index, ageMs, certificate, ca, gossipKey, servers]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        certificate: {type: string, description: 'host certificate, PEM'}
        ca: {type: string, description: 'root CA certificate, PEM'}
        gossipKey: {type: string, description: secret key that encrypts gossip}
        servers: {type: array, items: {$ref: '#/components/schemas/HostAddress'}}
    HostAddress:
      type: object
      required: [name, address]
      properties:
        name: {type: string}
        address: {type: string, description: IP address}
    ReplaceHostRequest:
      type: object
      required: [fingerprint]
      properties:
        fingerprint: {type: string, description: "SHA-256 of the new machine's certificate, hexadecimal"}
    Capacity:
      type: object
      required: [cpu, memory]
      properties:
        cpu: {type: integer, description: millicores}
        memory: {type: integer, description: bytes}
        pools:
          type: object
          description: by pool name; the empty name is the data directory
          additionalProperties:
            type: object
            properties: {total: {type: integer}, free: {type: integer}, enforced: {type: boolean}}
    Rooms:
      type: object
      required: [index, ageMs, hosts]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        hosts: {type: array, items: {$ref: '#/components/schemas/HostRoom'}}
    HostRoom:
      type: object
      description: CPU is in millicores, memory and storage in bytes.
      required: [name, cpu, memory, pools]
      properties:
        name: {type: string}
        cpu: {$ref: '#/components/schemas/Allotment'}
        memory: {$ref: '#/components/schemas/Allotment'}
        pools: {type: array, items: {$ref: '#/components/schemas/PoolRoom'}}
    Allotment:
      type: object
      required: [total, reserved]
      properties:
        total: {type: integer}
        reserved: {type: integer}
        left: {type: integer, description: negative if overcommitted; absent if the check is off}
    PoolRoom:
      type: object
      required: [name, total, reserved, free]
      properties:
        name: {type: string, description: empty for the data directory}
        total: {type: integer}
        reserved: {type: integer}
        left: {type: integer, description: negative if overcommitted; absent if the check is off}
        free: {type: integer, description: 'not occupied by data, to within a tenth'}
        enforced: {type: boolean}
    MoveRequest:
      type: object
      required: [instance, to]
      properties:
        instance: {type: string}
        to: {type: string, description: host}
        dryRun: {type: boolean}
    InstanceMove:
      type: object
      required: [index, ageMs, instance, from, to, replacement]
      properties:
        index: {type: integer}
        ageMs: {type: integer}
        instance: {type: string}
        from: {type: string}
        to: {type: string}
        replacement: {type: string, description: name of the new instance}
        primary: {type: boolean, description: the move includes a switchover}
        wait: {$ref: '#/components/schemas/Wait'}
        warnings: {type: array, items: {type: string}}
    Resources:
      type: object
      required: []
      properties:
        cpuRequest: {type: integer, description: millicores}
        cpuLimit: {type: integer, description: millicores}
        memoryLimit: {type: integer, description: bytes}
        memoryRequest: {type: integer, description: bytes}

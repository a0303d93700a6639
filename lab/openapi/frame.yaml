openapi: 3.1.0
info:
  title: pgctl
  version: '1'
  summary: PostgreSQL clusters on plain servers
  description: >-
    Requests can be sent to any daemon. One that is not a Raft server may redirect a request with a client certificate
    (307). Responses carry the index and age of the state they were built from, in the body and in the headers
    Pgctl-Index and Pgctl-Age-Ms. The security of an operation names the lowest role that may use it, with a token or a
    client certificate signed by the installation's CA. A viewer can read, an operator can also change clusters, and an
    admin can do everything.
servers:
  - url: https://localhost:7432/v1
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
    Error:
      description: Any other error, such as an internal one (500); the code tells which
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    Unavailable:
      description: Temporarily unavailable, for example without a Raft quorum; retry (unavailable)
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}

# OpenAPI 3.0 cannot give the schema of a server-sent event's data, so only a description refers to it.
openapi.yaml:
  no-unused-components:
    - '#/components/schemas/Event'

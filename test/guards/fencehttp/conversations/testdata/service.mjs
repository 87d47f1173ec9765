// Usage: service.mjs HOST:PORT [CERT KEY]. With a certificate, it offers HTTP/2. See handler_test.go for the behaviours.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createSecureServer } from "node:http2";
import { buffer } from "node:stream/consumers";

const [address, cert, key] = process.argv.slice(2);
const objects = new Map();
let worker = Promise.resolve();

async function serve(request, response) {
  const path = request.url.split("?")[0];
  response.setHeader("Content-Type", "application/octet-stream");
  if (request.headers["x-behaviour"] === "echo") {
    request.pipe(response);
    return;
  }
  if (request.method === "PUT" && request.headers["if-none-match"] && objects.has(path)) {
    response.statusCode = 412;
  } else if (request.method === "PUT") {
    objects.set(path, await buffer(request));
  } else if (request.method === "DELETE") {
    objects.delete(path);
    response.statusCode = 204;
  } else if (objects.has(path)) {
    response.setHeader("Content-Length", objects.get(path).length);
    response.end(objects.get(path));
    return;
  } else {
    response.statusCode = 404;
  }
  response.end();
}

function accept(request, response) {
  const run = () => serve(request, response).catch(() => response.destroy());
  if (request.headers["x-behaviour"] === "queue") {
    worker = worker.then(run);
  } else {
    run();
  }
}

const server = cert
  ? createSecureServer({ cert: readFileSync(cert), key: readFileSync(key), allowHTTP1: true }, accept)
  : createServer(accept);
const [host, port] = address.split(":");
server.listen(Number(port), host);

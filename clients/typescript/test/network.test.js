// Names and connections, against small servers on the loopback interface.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import * as http from "node:http";
import test from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { Client } from "highwater";
import { Attempt, Connections } from "../dist/connections.js";
import { Fetcher } from "../dist/fetch.js";

const GET = { method: "GET", path: "/", headers: {} };

/** Runs a test with a server and its port. */
async function withServer(respond, body) {
  const server = http.createServer(respond);
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await body(server.address().port, server);
  } finally {
    server.close();
    server.closeAllConnections();
  }
}

/** Replaces the system's resolver. It knows every name as 127.0.0.1 until `resolver.fault` is set. */
async function withResolver(body) {
  const { lookup } = dns, resolver = {};
  dns.lookup = (name, options, callback) => {
    if (resolver.fault) return resolver.fault(callback);
    const found = options.all ? [[{ address: "127.0.0.1", family: 4 }]] : ["127.0.0.1", 4];
    setImmediate(callback, null, ...found);
  };
  try {
    await body(resolver);
  } finally {
    dns.lookup = lookup;
  }
}

const FAULTS = {
  silent: () => {},
  failing: (callback) => setImmediate(callback, Object.assign(new Error("getaddrinfo"), { code: "EAI_AGAIN" })),
};

for (const useFetch of [true, false]) {
  for (const [kind, fault] of Object.entries(FAULTS)) {
    test(`a ${kind} resolver does not stop new connections, with useFetch ${useFetch}`, () => {
      const hosts = [];
      const respond = ({ headers: { host } }, response) => {
        const failed = host.startsWith("n1") && hosts.length;
        hosts.push(host.slice(0, 2));
        response.writeHead(failed ? 503 : 200, { Connection: "close" }).end('{"name":"ids","first":7,"last":7}');
      };
      return withServer(respond, (port) => withResolver(async (resolver) => {
        const endpoints = ["n1", "n2"].map((name) => `http://${name}.invalid:${port}`);
        const client = new Client({ endpoints, timeoutMs: 60000, useFetch });
        await client.next("ids");
        resolver.fault = fault;
        await client.next("ids");
        assert.equal(hosts.at(-1), "n2");
      }));
    });
  }
}

test("a suspect connection is given up only for a new one", () => {
  const respond = (request, response) => response.end(String(request.socket.remotePort));
  return withServer(respond, async (port, server) => {
    const network = new Connections();
    const get = async () => {
      const { body } = await network.exchange(`http://127.0.0.1:${port}`, GET, new Attempt());
      await settle();
      network.suspect();
      return body;
    };
    const [first, second] = [await get(), await get()];
    assert.notEqual(first, second);
    server._handle.close(); // server.close would also close the idle connection
    server._handle = null;
    assert.equal(await get(), second);
  });
});

test("an abandoned body closes its socket after a garbage collection", () => {
  const stall = (_, response) => response.writeHead(200, { "Content-Length": 9 }).write("{");
  return withServer(stall, async (port, server) => {
    const attempt = new Attempt(), real = fetch;
    const responded = new Promise((resolve) => {
      global.fetch = (...args) => real(...args).finally(resolve);
    });
    const exchange = new Fetcher().exchange(`http://127.0.0.1:${port}`, GET, attempt).catch(() => {});
    global.fetch = real;
    const [{ socket }] = await once(server, "request");
    await responded;
    for (let i = 0; i < 3; i++) await settle(global.gc());
    attempt.close();
    await Promise.all([exchange, once(socket, "close")]);
  });
});

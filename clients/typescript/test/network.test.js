// Names and connections, against small servers on the loopback interface.

import assert from "node:assert/strict";
import { channel } from "node:diagnostics_channel";
import dns from "node:dns";
import { once } from "node:events";
import * as http from "node:http";
import test from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { Client } from "highwater";
import { AddressBook } from "../dist/addresses.js";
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

/** Replaces the system's resolver. It gives every name `resolver.addresses` until `resolver.fault` is set. */
async function withResolver(body) {
  const { lookup } = dns, resolver = { addresses: ["127.0.0.1"] };
  dns.lookup = (name, options, callback) => {
    if (resolver.fault) return resolver.fault(callback);
    const { addresses } = resolver;
    const found = options.all ? [addresses.map((address) => ({ address, family: 4 }))] : [addresses[0], 4];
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

test("addresses keep their slots", () => withResolver(async (resolver) => {
  const book = new AddressBook();
  for (const [found, slots] of [["abac", "abc"], ["cab", "abc"], ["dcba", "abcd"], ["bcd", "dbc"], ["cef", "fec"]]) {
    resolver.addresses = [...found];
    await book.refresh("db").running;
    assert.deepEqual(book.of("db"), [...slots]);
  }
}));

const VALUE = '{"name":"ids","first":7,"last":7}';

test("addresses are remembered although fetch had connected before the client existed", () => {
  const respond = ({ method }, response) => {
    response.writeHead(200, { Connection: method === "GET" ? "keep-alive" : "close" }).end(VALUE);
  };
  return withServer(respond, (port) => withResolver(async (resolver) => {
    const endpoint = `http://cluster.invalid:${port}`;
    await (await fetch(`${endpoint}/readyz`)).text();
    await settle();
    const client = new Client(endpoint);
    await client.next("ids");
    resolver.fault = FAULTS.failing;
    assert.equal(await client.next("ids"), 7);
  }));
});

/** Runs a test with a client whose endpoint has two addresses, and with a replaced fetch. It must cause one warning. */
function withWarning(port, replacement, body) {
  return withResolver(async (resolver) => {
    const real = fetch, warnings = [], record = ({ message }) => warnings.push(message);
    const warned = once(process, "warning");
    resolver.addresses = ["127.0.0.1", "127.0.0.2"]; // the second refuses, so both lead to the server
    process.on("warning", record);
    global.fetch = (...args) => replacement(real, ...args);
    try {
      await body(new Client({ endpoints: `http://cluster.invalid:${port}`, timeoutMs: 60000 }));
      await warned;
      await settle();
    } finally {
      global.fetch = real;
      process.off("warning", record);
    }
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /cluster.invalid has several addresses.*list every node/);
  });
}

for (const [kind, publish] of Object.entries({
  "a mocked fetch": () => {},
  "a proxy's tunnel"(url) {
    channel("undici:client:beforeConnect").publish({ connectParams: new URL(url) });
    channel("undici:request:create").publish({ request: { method: "CONNECT" } });
  },
})) {
  test(`${kind} causes no lookup, which would delay the exit`, () => withResolver(async (resolver) => {
    const real = fetch;
    let lookups = 0;
    resolver.fault = () => lookups++;
    global.fetch = async (url) => {
      publish(url);
      await settle();
      return new Response(VALUE);
    };
    try {
      assert.equal(await new Client("http://cluster.invalid").next("ids"), 7);
      await settle();
    } finally {
      global.fetch = real;
    }
    assert.equal(lookups, 0);
  }));
}

test("fetch is not bypassed for a name of one machine", () => withServer((_, response) => response.end(), (port) => {
  return withResolver(async (resolver) => {
    resolver.addresses = ["127.0.0.1", "127.0.0.2"];
    for (const [name, slots] of [["localhost", 1], ["cluster.invalid", 2]]) {
      const base = `http://${name}:${port}`, fetcher = new Fetcher(undefined, [base]);
      await fetcher.exchange(base, GET, new Attempt());
      assert.equal(fetcher.slots(base), slots, name);
    }
  });
}));

test("a call returns to fetch if only that has the credential", () => {
  const statuses = [];
  const respond = ({ headers }, response) => {
    statuses.push(!headers.credential ? 401 : statuses.length === 1 ? 502 : 200);
    response.writeHead(statuses.at(-1)).end(VALUE);
  };
  const signed = (real, url, options) => real(url, { ...options, headers: { ...options.headers, credential: "x" } });
  return withServer(respond, (port) => withWarning(port, signed, async (client) => {
    while (!statuses.includes(401)) assert.equal(await client.next("ids"), 7);
  }));
});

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

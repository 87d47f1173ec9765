// TLS files and handshakes, against small servers on the loopback interface.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { channel } from "node:diagnostics_channel";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import * as net from "node:net";
import { tmpdir } from "node:os";
import test from "node:test";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { Client } from "highwater";
import * as api from "../dist/api.js";
import { Attempt } from "../dist/connections.js";

function authority(dir, name, host = "127.0.0.1") {
  for (const args of [["init"], ["node", "--id", "n1", "--host", host], ["client", "--name", name]]) {
    execFileSync("highwater", ["cert", ...args, "--dir", `${dir}/${name}`], { stdio: "pipe" });
  }
  const read = (file) => readFileSync(`${dir}/${name}/${file}`, "utf8");
  const pair = (owner) => ({ cert: read(`${owner}.crt`), key: read(`${owner}.key`) });
  return { ca: read("ca.crt"), node: pair("n1"), client: pair(name) };
}

test("new connections use the current TLS files, or the last valid ones", async (t) => {
  const dir = mkdtempSync(`${tmpdir()}/tls-`), old = authority(dir, "old"), next = authority(dir, "next");
  const write = (files) => Object.entries(files).forEach(([name, pem]) => writeFileSync(`${dir}/${name}`, pem));
  const ca = old.ca + next.ca;
  let presented;
  const server = createServer({ ...old.node, ca, requestCert: true }, ({ socket }, response) => {
    presented = socket.getPeerCertificate().subject.CN;
    response.writeHead(200, { Connection: "close" }).end('{"name":"ids","first":7,"last":7}');
  });
  t.after(() => server.close(() => rmSync(dir, { recursive: true })));
  await once(server.listen(0, "127.0.0.1"), "listening");
  write({ ca: old.ca, ...old.client });
  const { transport } = new Client({ tlsCa: `${dir}/ca`, tlsCert: `${dir}/cert`, tlsKey: `${dir}/key` }).cluster;
  const connect = async (files, host = "127.0.0.1") => {
    write(files);
    const base = `https://${host}:${server.address().port}`;
    return (await transport.attempt(base, api.allocate("ids", 1), new Attempt())).error?.cause.code ?? presented;
  };

  assert.match(await connect({}), /old/);
  server.setSecureContext({ ...next.node, ca });
  assert.match(await connect({}), /VERIFY|CERT/);
  assert.match(await connect({ ca: `\ufeff${ca.replaceAll("\n", "\r\n")}`, cert: next.client.cert }), /old/);
  assert.match(await connect({ key: next.client.key }), /next/);
  for (const invalid of ["", ca.slice(0, -100), old.client.key]) assert.match(await connect({ ca: invalid }), /next/);
  rmSync(`${dir}/ca`);
  assert.match(await connect({}), /next/);
  assert.match(await connect({}, "localhost"), /ALTNAME/);
  assert.match(await connect({ ca: old.ca }), /VERIFY|CERT/);
});

for (const [host, trusted] of [["127.0.0.1", true], ["localhost", true], ["127.0.0.1", false]]) {
  const name = trusted
    ? `a retry passes a TLS handshake of fetch that a frozen node behind ${host} stalls`
    : "a retry returns to fetch if only that has the CA";
  test(name, async (t) => {
    const dir = mkdtempSync(`${tmpdir()}/tls-`), { ca, node } = authority(dir, "app", host);
    const roots = getCACertificates();
    setDefaultCACertificates([ca]);
    const server = createServer(node, (_, response) => response.end('{"name":"ids","first":7,"last":7}'));
    const sockets = [];
    const balancer = net.createServer({ pauseOnConnect: true }, (socket) => {
      if (sockets.push(socket) > 1) server.emit("connection", socket);
      else if (!trusted) setDefaultCACertificates(roots); // which the first connection has loaded already
    });
    if (!trusted) server.once("tlsClientError", () => server.emit("connection", sockets[0]));
    t.after(() => {
      setDefaultCACertificates(roots);
      for (const socket of sockets) socket.destroy();
      balancer.close(() => rmSync(dir, { recursive: true }));
    });
    await once(balancer.listen(0, "127.0.0.1"), "listening");
    const { port } = balancer.address(), failedPorts = [], connectError = channel("undici:client:connectError");
    const failed = ({ connectParams }) => failedPorts.push(Number(connectParams.port));
    connectError.subscribe(failed);
    t.after(() => connectError.unsubscribe(failed));

    const client = new Client({ endpoints: [`https://${host}:${port}`], timeoutMs: 60000 });
    assert.equal(await client.next("ids"), 7);
    assert.ok(!failedPorts.includes(port), "the call waited for fetch to give up its connection");
  });
}

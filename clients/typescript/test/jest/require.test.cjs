// scripts/check runs this against the installed package. Jest has a module loader of its own.

/* global require, expect, test */
/* eslint-disable @typescript-eslint/no-require-imports */

const highwater = require("highwater");
const testing = require("highwater/testing");

test("require gives every documented name", () => {
  expect({ highwater: Object.keys(highwater).sort(), testing: Object.keys(testing) }).toEqual(require("./names.json"));
});

test("a lease is held on the cluster", async () => {
  const client = new highwater.Client();
  await client.withLease("jest", {}, async (lease) => {
    expect((await client.get("jest")).token).toBe(lease.token);
    await expect(client.withLease("jest", {}, () => {})).rejects.toBeInstanceOf(highwater.LeaseHeld);
  });
  await client.close();
});

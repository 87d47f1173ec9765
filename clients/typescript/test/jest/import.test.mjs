// scripts/check runs this against the installed package, in Jest's mode for ES modules.

/* global expect, test */

import * as highwater from "highwater";
import * as testing from "highwater/testing";
import names from "./names.json" with { type: "json" };

test("import gives every documented name", () => {
  for (const name of names.highwater) expect(highwater[name]).toEqual(expect.any(Function));
  for (const name of names.testing) expect(testing[name]).toEqual(expect.any(Function));
});

test("the testing kit holds a lease", async () => {
  await new testing.TestClient().withLease("jest", {}, (lease) => expect(lease).toBeInstanceOf(highwater.Lease));
});

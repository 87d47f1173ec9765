// The names that the manual's TypeScript blocks leave to the reader, or import in their text. scripts/check compiles
// each block as a module of its own, with these as globals.

import type * as nestBullmq from "@nestjs/bullmq";
import type * as nest from "@nestjs/common";
import type * as bullmq from "bullmq";
import type * as highwater from "highwater";
import type { Knex } from "knex";
import type pg from "pg";

declare global {
  const client: highwater.Client, lease: highwater.Lease;
  const url: string, max: number, pool: pg.Pool, db: pg.Client, knex: Knex;
  function guarded<T>(lease: highwater.Lease, work: (db: pg.PoolClient) => T | Promise<T>): Promise<T>;
  function readAmount(db: pg.Pool): Promise<number>;
  function writeAmount(db: pg.PoolClient, amount: number): Promise<void>;
  function save(data: unknown, lease?: highwater.Lease): Promise<void>;
  function report(lease: highwater.Lease): Promise<void>;
  function exportPartition(slot: number | undefined): Promise<void>;
  function notifyOperator(job: Job, error: Error): void;

  type Client = highwater.Client;
  const Client: typeof highwater.Client, LeaseHeld: typeof highwater.LeaseHeld;
  const leasedProcessor: typeof highwater.leasedProcessor, nameSegment: typeof highwater.nameSegment;

  type Job = bullmq.Job;
  const Inject: typeof nest.Inject, OnWorkerEvent: typeof nestBullmq.OnWorkerEvent;
  const Processor: typeof nestBullmq.Processor, WorkerHost: typeof nestBullmq.WorkerHost;
}

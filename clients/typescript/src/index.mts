// import and require share one copy of the package, so that instanceof works in programs that use both.
export {
  BadRequest, Client, ClientClosed, Evicted, fenced, Forbidden, GuardBusy, HighwaterError, Lease, LeaseHeld, LeaseLost,
  nameSegment, OutcomeUnknown, present, StaleToken, TooBusy, Unauthenticated, Unavailable, type ClientEvent,
  type ClientOptions, type Guard, type LeaseInfo, type LeaseOptions, type Problem, type Queryable, type RequestOptions,
  type ReserveOptions, type SequenceOptions,
} from "./index.js";

package member

// WithoutQuorum is appended to all advice to remove a member, because a removal needs a quorum.
const WithoutQuorum = "; without a quorum, run highwater recover on a survivor first"

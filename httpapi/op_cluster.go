package httpapi

import (
	"net/http"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var clusterRoutes = []route{
	newRoute("GET /v1/cluster", anyKey, getCluster),
	newRoute("GET /v1/cluster/floor", anyKey, getFloor),
	newRoute("POST /v1/cluster/floor", mayAdminister, raiseFloor),
	newRoute("GET /v1/cluster/recovery", mayAdminister, getRecovery),
	newRoute("POST /v1/cluster/recovery", mayAdminister, finishRecovery),
	newRoute("POST /v1/cluster/nodes", mayAdminister, addNode),
	newRoute("DELETE /v1/cluster/nodes/{id}", mayAdminister, removeNode),
	newRoute("POST /v1/cluster/leader", mayMoveLeader, moveLeader),
}

var getCluster = operation[none, wire.Cluster]{
	call: func(q *request, _ none) (wire.Cluster, error) {
		if node, ok := q.api.authority.(inspectable); ok {
			// Only the age of the node's state is needed. Ignore the error, because the age is valid even if Inspect
			// refuses the state as too old.
			_, age, _ := node.Inspect()
			setAge(q.w, true, age)
		}
		view := q.api.cluster()
		view.KeysDigest = q.api.keysDigest()
		return view, nil
	},
}

func (a *api) keysDigest() string {
	if a.keys == nil {
		return "none"
	}
	return a.keys.Digest()
}

var getFloor = operation[none, wire.Floor]{
	call: func(q *request, _ none) (wire.Floor, error) {
		floor, err := q.api.authority.GetFloor(q.Context())
		return wire.FromFloor(floor), err
	},
}

var raiseFloor = operation[lease.FloorRequest, lease.Floor]{
	parse: func(q *request) (lease.FloorRequest, error) {
		body, err := wire.ReadRaiseFloor(q.body.b)
		return lease.FloorRequest{AtLeast: body.AtLeast, Force: body.Force}, err
	},
	call: callMethod(Authority.RaiseFloor),
	audit: func(q *request, r lease.FloorRequest, _ lease.Floor, err error) {
		q.audit(Change{Action: "raise-floor", Token: r.AtLeast}, err)
	},
	respond: func(_ lease.FloorRequest, floor lease.Floor) (int, any) { return http.StatusOK, wire.FromFloor(floor) },
}

var addNode = operation[wire.AddNode, string]{
	parse: func(q *request) (wire.AddNode, error) { return wire.ReadAddNode(q.body.b) },
	call:  callMethod(Authority.AddNode),
	audit: func(q *request, n wire.AddNode, _ string, err error) {
		q.audit(Change{Action: "add-node", Detail: n.ID + " " + n.ClusterAddr}, err)
	},
	respond: func(n wire.AddNode, clusterID string) (int, any) {
		return http.StatusOK, wire.Added{ClusterID: clusterID, ID: n.ID}
	},
}

var removeNode = operation[string, wire.Removed]{
	parse: func(q *request) (string, error) { return q.pathParameter(), nil },
	call: func(q *request, id string) (wire.Removed, error) {
		return wire.Removed{Removed: true}, q.api.authority.RemoveNode(q.Context(), id)
	},
	audit: func(q *request, id string, _ wire.Removed, err error) {
		q.audit(Change{Action: "remove-node", Detail: id}, err)
	},
}

func mayMoveLeader(q *request, _ wire.MoveLeader) error { return q.require(auth.Operate, "*") }

var moveLeader = operation[wire.MoveLeader, wire.Leads]{
	parse: func(q *request) (wire.MoveLeader, error) { return wire.ReadMoveLeader(q.body.b) },
	call: func(q *request, to wire.MoveLeader) (wire.Leads, error) {
		err := q.api.authority.MoveLeader(q.Context(), to.Node)
		if to.Node == "" {
			_, to.Node = q.api.authority.Names()
		}
		return wire.Leads{Leader: to.Node}, err
	},
	audit: func(q *request, to wire.MoveLeader, _ wire.Leads, err error) {
		q.audit(Change{Action: "move-leader", Detail: to.Node}, err)
	},
}

// Package kube gives Kubernetes controllers a leader election that fences.
//
// A [Lock] replaces the Kubernetes Lease in client-go's leader election with a Highwater lease. With
// controller-runtime:
//
//	lock, err := kube.NewLock(kube.Config{Name: "widgets", Client: client.Config{Endpoints: endpoints}})
//	...
//	mgr, err := ctrl.NewManager(lock.Wrap(ctrl.GetConfigOrDie()), ctrl.Options{
//		LeaderElection:                      true,
//		LeaderElectionResourceLockInterface: lock,
//		LeaderElectionReleaseOnCancel:       true,
//	})
//	...
//	err = ctrl.NewControllerManagedBy(mgr).For(&Widget{}).Complete(kube.Reconciler(lock, r))
//
// [Lock.Wrap] adds the fencing token to every write, and the admission policies in guard.yaml reject older tokens.
// [Reconciler] and [Lock.Context] put the token into a context, for the guards of package fence.
// README.md says how to install the guard, and what it cannot stop.
//
// # Marks and seals
//
// The controller impersonates its own service account, and adds the token as the extra field highwater-token. The
// policies compare the token with the object's own mark, and with a shared mark on a service account that exists only
// for this purpose. The API server checks a write against the version of the object that it replaces, so a concurrent
// write cannot slip past the object's mark. It reads the shared mark from its cache, and a new leader waits until the
// API server that it uses has the raised mark there.
//
// A delete, a scale request and most status writes cannot set an annotation. The wrapped client first seals the object
// with an empty patch, which raises its mark, and then repeats the request. The seal changes the object's resource
// version. If the request has a precondition on the version that the seal replaced, the client updates that
// precondition. A leader seals each object only once, except that every scale request needs its own seal.
//
// The guard's RBAC rules let the controller impersonate itself with the token's field, and patch the shared mark. The
// guard denies the controller's other changes to that service account, but not labels, annotations or pull secrets
// that other policies add.
package kube

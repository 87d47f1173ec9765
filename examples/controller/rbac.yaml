# The controller's own account and permissions. The guard is kube/guard.yaml.
apiVersion: v1
kind: ServiceAccount
metadata: {name: mirror, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: mirror, namespace: default}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: mirror, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: mirror}
subjects: [{kind: ServiceAccount, name: mirror, namespace: default}]

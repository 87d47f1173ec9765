# The guard for Kubernetes objects; see kube/README.md. It requires Kubernetes 1.36 or later.
#
# Edit the two lists that are marked CHOOSE. Then fill in three names, and apply the result:
#
#   sed -e s/GUARD_NAME/widgets/g -e s/CONTROLLER_NAMESPACE/widget-system/g -e s/CONTROLLER_ACCOUNT/widget-controller/g
#
# GUARD_NAME is the lock's Name. CONTROLLER_ACCOUNT is the controller's service account, in CONTROLLER_NAMESPACE.
# The file is one List so that the policies can share the two lists through YAML anchors.
apiVersion: v1
kind: List
items:
  # Compares the token with the object's own mark. The API server repeats this check if the object changes before
  # the write commits. An error denies the request, because ignoring errors would admit a stale write whenever a namespace
  # lookup or a conversion webhook fails. For that reason the policy has no parameter: a failure to load a parameter would
  # deny every user's requests.
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: "highwater.GUARD_NAME.object", labels: &labels {highwater/guard: "GUARD_NAME"}}
    spec:
      matchConstraints: &guarded
        namespaceSelector:
          matchExpressions:
            - key: kubernetes.io/metadata.name
              operator: In
              values:
                - "CONTROLLER_NAMESPACE" # keep: the shared mark is there
                # CHOOSE the namespaces. To guard all of them, delete namespaceSelector.
                - default
        resourceRules:
          - {apiGroups: [""], resources: [serviceaccounts], resourceNames: ["highwater-GUARD_NAME"], # keep: the shared mark
             apiVersions: ["*"], operations: [UPDATE]}
          # CHOOSE the resources. NAME/* covers subresources such as status and scale.
          - {apiGroups: [""], resources: [configmaps, configmaps/*], apiVersions: ["*"], operations: ["*"]}
          - {apiGroups: [apps], resources: [deployments, deployments/*], apiVersions: ["*"], operations: ["*"]}
      failurePolicy: Fail
      matchConditions:
        - &controller
          name: controller
          expression: request.userInfo.?username.orValue('') == 'system:serviceaccount:CONTROLLER_NAMESPACE:CONTROLLER_ACCOUNT'
        - name: stored
          expression: request.operation != 'CONNECT'
      variables:
        # A claim is TOKEN, or TOKEN/VERSION after a seal that returned that resource version. No claim is token 0.
        - &claim
          name: claim
          expression: request.userInfo.?extra[?'highwater-token'].orValue(['0'])[0].split('/')
        - &token
          name: token
          expression: int(variables.claim[0])
        - name: mark
          expression: "oldObject == null ? '0' : oldObject.metadata.?annotations[?'highwater/GUARD_NAME'].orValue('0')"
        - name: subresource
          expression: request.?subResource.orValue('')
        - name: stamped
          expression: object != null && object.metadata.?annotations[?'highwater/GUARD_NAME'].orValue('') == variables.claim[0]
        - name: dryRun
          expression: request.?dryRun.orValue(false)
        - name: shared
          expression: >-
            request.resource.resource == 'serviceaccounts' && request.operation == 'UPDATE' &&
            request.namespace == 'CONTROLLER_NAMESPACE' && request.name == 'highwater-GUARD_NAME'
      validations:
        - expression: variables.mark.matches('^[0-9]{1,18}$')
          message: the annotation highwater/GUARD_NAME must be a fencing token of 1 to 18 digits; remove it
          reason: Forbidden
        # A dry run on the shared mark always passes here, because a new leader uses it to test the policy "shared".
        - expression: variables.token >= int(variables.mark) || variables.shared && variables.dryRun
          messageExpression: >-
            (variables.token == 0 ? 'fence token required' : 'fence stale') +
            ' token=' + string(variables.token) + ' high_water=' + variables.mark + ';'
          reason: Forbidden
        - expression: >-
            variables.token == 0 || request.operation == 'DELETE' || variables.subresource != '' || variables.stamped
          message: the MutatingAdmissionPolicy highwater.GUARD_NAME.stamp did not set the mark; apply the guard again
          reason: Forbidden
        # Deletes and most subresources cannot set an annotation, so the client seals the object and tries again.
        # A Scale does not show the mark: its resource version proves that nothing has been written since the seal.
        - expression: >-
            variables.token == 0 || variables.dryRun || request.operation == 'CREATE' || (
              request.operation == 'DELETE' ? request.?name.orValue('') == '' || variables.mark == variables.claim[0] :
              variables.subresource == 'scale' ? variables.claim[?1].orValue('') == oldObject.metadata.resourceVersion :
              variables.subresource == '' || variables.stamped)
          messageExpression: "'fence unsealed token=' + string(variables.token) + ' subresource=' + variables.subresource + ';'"
          reason: Forbidden
        # On the shared mark's account, the controller may change only the mark. Other admission policies may add labels and
        # the like: unlike the controller's changes, theirs leave managedFields as it was.
        - expression: >-
            !variables.shared ||
            object.?secrets == oldObject.?secrets &&
            ['finalizers', 'ownerReferences'].all(field, object.metadata[?field] == oldObject.metadata[?field]) && (
              has(object.metadata.managedFields) && object.metadata.?managedFields == oldObject.metadata.?managedFields ||
              object.?imagePullSecrets == oldObject.?imagePullSecrets && object.metadata.?labels == oldObject.metadata.?labels &&
              object.?automountServiceAccountToken == oldObject.?automountServiceAccountToken &&
              object.metadata.?annotations.orValue({}).transformMap(k, v, k != 'highwater/GUARD_NAME', v) ==
                oldObject.metadata.?annotations.orValue({}).transformMap(k, v, k != 'highwater/GUARD_NAME', v))
          messageExpression: "'fence restricted token=' + string(variables.token) + '; only the mark may change'"
          reason: Forbidden
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: "highwater.GUARD_NAME.object", labels: *labels}
    spec: {policyName: "highwater.GUARD_NAME.object", validationActions: [Deny]}

  # Compares the token with the shared mark, as this API server has cached it. This covers creates, and objects that
  # the leader has not written. Errors are ignored, because the parameter is loaded before the user is matched, so an error
  # would deny every user's requests.
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: "highwater.GUARD_NAME.shared", labels: *labels}
    spec:
      matchConstraints: *guarded
      failurePolicy: Ignore
      matchConditions:
        - *controller
        # Admission does not see the method of a request to a proxy. The client sends a token unless it is a read.
        - name: write
          expression: request.?subResource.orValue('') != 'proxy' || request.userInfo.?extra[?'highwater-token'].hasValue()
      paramKind: {apiVersion: v1, kind: ServiceAccount}
      variables:
        - *claim
        - *token
        - name: mark
          expression: params.metadata.?annotations[?'highwater/GUARD_NAME'].orValue('0')
      validations:
        - expression: variables.token >= int(variables.mark)
          messageExpression: >-
            (variables.token == 0 ? 'fence token required' : 'fence stale') +
            ' token=' + string(variables.token) + ' high_water=' + variables.mark + ';'
          reason: Forbidden
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: "highwater.GUARD_NAME.shared", labels: *labels}
    spec:
      policyName: "highwater.GUARD_NAME.shared"
      validationActions: [Deny]
      paramRef: {namespace: "CONTROLLER_NAMESPACE", name: "highwater-GUARD_NAME", parameterNotFoundAction: Allow}

  # Makes the token the mark of each object that the controller writes. The policy "object" checks the result.
  - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: "highwater.GUARD_NAME.stamp", labels: *labels}
    spec:
      matchConstraints:
        <<: *guarded
        excludeResourceRules: [{apiGroups: ["*"], apiVersions: ["*"], resources: ["*/scale"], operations: [UPDATE]}]
      failurePolicy: Ignore
      reinvocationPolicy: IfNeeded
      matchConditions:
        - *controller
        - name: token
          expression: request.userInfo.?extra[?'highwater-token'].hasValue()
        - name: stored
          expression: request.operation == 'UPDATE' || request.operation == 'CREATE' && request.?subResource.orValue('') == ''
      variables: [*claim]
      mutations:
        - patchType: JSONPatch
          jsonPatch:
            expression: >-
              (has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}]) +
              [JSONPatch{op: 'add', path: '/metadata/annotations/highwater~1GUARD_NAME', value: variables.claim[0]}]
  - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicyBinding
    metadata: {name: "highwater.GUARD_NAME.stamp", labels: *labels}
    spec: {policyName: "highwater.GUARD_NAME.stamp"}

  # Holds the shared mark. Nothing runs as this account. It is not a ConfigMap, because API servers cache service
  # accounts anyway, whereas their cache of ConfigMaps freezes once the last binding that uses it is deleted.
  - apiVersion: v1
    kind: ServiceAccount
    metadata: {name: "highwater-GUARD_NAME", namespace: "CONTROLLER_NAMESPACE", labels: *labels}
    automountServiceAccountToken: false

  # The controller presents its token by impersonating itself with one extra field. It also writes the token to the shared mark.
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {name: "highwater.GUARD_NAME", namespace: "CONTROLLER_NAMESPACE", labels: *labels}
    rules:
      - {apiGroups: [""], resources: [serviceaccounts], resourceNames: ["CONTROLLER_ACCOUNT"], verbs: [impersonate]}
      - {apiGroups: [""], resources: [serviceaccounts], resourceNames: ["highwater-GUARD_NAME"], verbs: [patch]}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: "highwater.GUARD_NAME", namespace: "CONTROLLER_NAMESPACE", labels: *labels}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "highwater.GUARD_NAME"}
    subjects: &subjects [{kind: ServiceAccount, name: "CONTROLLER_ACCOUNT", namespace: "CONTROLLER_NAMESPACE"}]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: "highwater.GUARD_NAME", labels: *labels}
    rules: [{apiGroups: [authentication.k8s.io], resources: [userextras/highwater-token], verbs: [impersonate]}]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: "highwater.GUARD_NAME", labels: *labels}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "highwater.GUARD_NAME"}
    subjects: *subjects

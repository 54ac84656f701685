# `helm test` passes if the quorum has a leader, and every voter responds and has caught up.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "quorate.name" . }}-test-quorum
  {{- include "quorate.podMetadata" (dict "root" . "role" "test" "annotations" (dict "helm.sh/hook" "test")) | nindent 2 }}
spec:
  {{- include "quorate.toolPod" . | nindent 2 }}
    - name: data
      emptyDir: {}
  containers:
    - name: test
      args:
        - quorum
        - watch
        - --until-healthy
        - --timeout={{ add .Values.dnsCacheSeconds 60 }}
        - --bootstrap={{ include "quorate.bootstrap" . }}
        - --command-config=/etc/quorate/client.properties
      {{- with .Values.extraEnv }}
      env: {{ toJson . }}
      {{- end }}
      resources:
        requests: {cpu: 100m, memory: 256Mi}
        limits: {cpu: 1, memory: 256Mi}
      {{- include "quorate.container" . | nindent 6 }}

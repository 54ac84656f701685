"""Provides a pod's variables and volumes. A missing ConfigMap, Secret or claim raises KeyError."""

import base64
import contextlib
import os
from pathlib import Path

from tests.deploy.kubernetes.control_plane import ControlPlane
from tests.deploy.kubernetes.sandbox import expand


class PodInputs:
    def __init__(self, plane: ControlPlane, pod: dict, storage: Path) -> None:
        self._plane, self._storage = plane, storage
        self._metadata, self._spec = pod["metadata"], pod["spec"]

    def variables(self, container: dict) -> dict[str, str]:
        fields = {f"metadata.labels['{key}']": value for key, value in self._metadata["labels"].items()}
        fields["metadata.namespace"] = self._metadata["namespace"]
        variables = {"HOSTNAME": self._metadata["name"]}
        for entry in container.get("env", []):
            match entry:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    variables[entry["name"]] = fields[path]
                case {"valueFrom": {"configMapKeyRef": {"name": name, "key": key} as reference}}:
                    with contextlib.suppress(KeyError if reference.get("optional") else ()):
                        variables[entry["name"]] = self._object("configmaps", name)["data"][key]
                case _:
                    variables[entry["name"]] = expand(entry["value"], variables)
        return variables

    def volumes(self) -> dict[str, Path]:
        """Returns each volume's directory. The files of ConfigMaps and Secrets are those of this moment."""
        paths = {}
        for volume in self._spec["volumes"]:
            path, files = self._storage / self._metadata["uid"] / "volumes" / volume["name"], {}
            match volume:
                case {"persistentVolumeClaim": {"claimName": name}}:
                    path = self._storage / self._object("persistentvolumeclaims", name)["metadata"]["uid"]
                case {"configMap": {"name": name}}:
                    files = {
                        key: text.encode() for key, text in self._object("configmaps", name)["data"].items()
                    }
                case {"secret": {"secretName": name}}:
                    files = {
                        key: base64.b64decode(text)
                        for key, text in self._object("secrets", name)["data"].items()
                    }
            path.mkdir(parents=True, exist_ok=True)
            os.chown(path, 0, self._spec["securityContext"]["fsGroup"])
            path.chmod(0o2775)
            for name, content in files.items():
                (path / name).write_bytes(content)
            paths[volume["name"]] = path
        return paths

    def _object(self, resource: str, name: str) -> dict:
        return self._plane.objects[resource][self._metadata["namespace"], name]

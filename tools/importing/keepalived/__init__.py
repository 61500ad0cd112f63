"""Convert keepalived.conf. Each VRRP instance or sync group becomes a service with its virtual IPs."""

from aisexec_tools.importing.keepalived.translation import import_keepalived

__all__ = ["import_keepalived"]

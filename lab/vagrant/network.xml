<network>
  <name>lab</name>
  <forward mode="open"/>
  <bridge name="lab" stp="off"/>
  <dns enable="no"/>
  <ip address="10.77.0.1" netmask="255.255.0.0">
    <dhcp>
      <range start="10.77.0.100" end="10.77.0.199"><lease expiry="0"/></range>
      <host mac="52:54:00:77:00:01" ip="10.77.1.11"><lease expiry="0"/></host>
      <host mac="52:54:00:77:00:02" ip="10.77.1.12"><lease expiry="0"/></host>
      <host mac="52:54:00:77:00:03" ip="10.77.2.11"><lease expiry="0"/></host>
    </dhcp>
  </ip>
</network>

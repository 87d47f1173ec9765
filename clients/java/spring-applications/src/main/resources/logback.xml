<configuration>
  <!-- Jobs fail on purpose, and the comparison prints the failures that it did not expect. -->
  <root level="OFF"/>
</configuration>

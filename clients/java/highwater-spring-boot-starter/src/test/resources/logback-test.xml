<!-- These tests provoke errors, whose stack traces would bury a real failure. -->
<configuration>
  <root level="OFF"/>
</configuration>
